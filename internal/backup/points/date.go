package points

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The patterns of the words in what date, journalctl and systemctl print. Their order depends on the locale.
var (
	weekdayWord = regexp.MustCompile(`(?i)^(mon|tue|wed|thu|fri|sat|sun),?$`)
	monthWord   = regexp.MustCompile(`(?i)^(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)$`)
	dayWord     = regexp.MustCompile(`^\d\d?$`)
	yearWord    = regexp.MustCompile(`^\d{4}$`)
	clockWord   = regexp.MustCompile(`^\d\d?:\d\d(:\d\d([.,]\d+)?)?$`)
	noonWord    = regexp.MustCompile(`(?i)^[ap]m$`)
)

// words are those that have not been understood yet.
type words []string

// take removes and returns the first word that matches a pattern, or "".
func (w *words) take(pattern *regexp.Regexp) string {
	i := slices.IndexFunc(*w, pattern.MatchString)
	if i < 0 {
		return ""
	}
	word := (*w)[i]
	*w = slices.Delete(*w, i, i+1)
	return word
}

// reorderDate turns a time with the name of a month into "DAY CLOCK ZONE", and returns any other as it is. It removes the
// weekday from both, and returns its three letters.
func reorderDate(text string, now time.Time) (reordered, weekday string, _ error) {
	rest := words(strings.Fields(text))
	weekday = strings.TrimSuffix(rest.take(weekdayWord), ",")
	month := rest.take(monthWord)
	if month == "" {
		return strings.Join(rest, " "), weekday, nil
	}
	day, year := rest.take(dayWord), rest.take(yearWord)
	clock, noon := rest.take(clockWord), rest.take(noonWord)
	if day == "" || clock == "" {
		return "", "", errSyntax
	}
	date, err := parseDay(day, month, year, now)
	if err != nil {
		return "", "", errNoSuchTime
	}
	if noon != "" {
		hour, afterHour, _ := strings.Cut(clock, ":")
		parsed, err := time.Parse("3 PM", hour+" "+strings.ToUpper(noon))
		if err != nil {
			return "", "", errNoSuchTime
		}
		clock = parsed.Format("15:") + afterHour
	}
	return date.Format(time.DateOnly) + " " + clock + " " + strings.Join(rest, " "), weekday, nil
}

// parseDay chooses the last such day if year is empty, as in journalctl's output. Another zone may be a day ahead.
func parseDay(day, month, year string, now time.Time) (time.Time, error) {
	const layout = "2 Jan 2006"
	if year != "" {
		return time.Parse(layout, day+" "+month+" "+year)
	}
	latest := now.AddDate(0, 0, 1)
	date, err := time.Parse(layout, fmt.Sprint(day, " ", month, " ", latest.Year()))
	if err == nil && !date.After(latest) {
		return date, nil
	}
	return time.Parse(layout, fmt.Sprint(day, " ", month, " ", latest.Year()-1))
}
