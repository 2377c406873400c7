package points

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// maxAhead is how far a time may lie in the future. It may come from a clock that is ahead of this one.
const maxAhead = time.Minute

var (
	errSyntax     = errors.New(`expected latest, an age such as 10m, or a time such as 2027-01-04T09:30:00Z or "09:30 UTC"`)
	errNoSuchTime = errors.New("there is no such day or time of day")

	agePart  = regexp.MustCompile(`^(\d{1,6}(?:\.\d+)?) ?([a-z]+) ?`)
	ageUnits = map[time.Duration][]string{
		time.Second:    {"s", "sec", "secs", "second", "seconds"},
		time.Minute:    {"m", "min", "mins", "minute", "minutes"},
		time.Hour:      {"h", "hr", "hrs", "hour", "hours"},
		24 * time.Hour: {"d", "day", "days"},
	}
	// clockTime captures the day, the hour and minute, the seconds, and the zone.
	clockTime = regexp.MustCompile(`(?i)^(?:(\d{4}-\d\d-\d\d|TODAY|YESTERDAY)[T ])?(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)? ?(.*)$`)
)

// FormatTime returns the exact time of a point, as ParseTime accepts it.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// ParseTime parses a time in the past, as a person types or pastes it. It returns zero for "latest". The location of now
// is the local time zone; see Now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.Fields(text), " ")
	if strings.EqualFold(text, "latest") || strings.EqualFold(text, "now") {
		return time.Time{}, nil
	}
	if age, ok := parseAge(strings.ToLower(text)); ok {
		return now.Add(-age), nil
	}
	at, err := time.Parse("20060102T150405Z", strings.ToUpper(text)) // as in the names of the files
	if err != nil {
		at, err = parseClockTime(text, now)
	}
	switch {
	case err != nil:
		return time.Time{}, err
	case at.Unix() < 0:
		return time.Time{}, errors.New("that is before 1970")
	case at.Sub(now) > maxAhead:
		return time.Time{}, fmt.Errorf("%s is in the future; check the day and the time zone, or use latest", FormatTime(at))
	}
	return at, nil
}

// parseAge parses 10m, -1h30m or "2 days ago".
func parseAge(text string) (_ time.Duration, ok bool) {
	text = strings.TrimPrefix(strings.TrimSuffix(text, " ago"), "-")
	var seconds float64
	for ok = text != ""; ok && text != ""; {
		m := agePart.FindStringSubmatch(text)
		if m == nil {
			return 0, false
		}
		number, _ := time.ParseDuration(m[1] + "s") // The pattern admits only valid ones.
		unit := unitNamed(m[2])
		seconds += number.Seconds() * unit.Seconds()
		text, ok = text[len(m[0]):], unit != 0
	}
	const century = 100 * 365 * 24 * time.Hour
	return time.Duration(seconds * float64(time.Second)), ok && seconds < century.Seconds()
}

func unitNamed(name string) time.Duration {
	for unit, names := range ageUnits {
		if slices.Contains(names, name) {
			return unit
		}
	}
	return 0
}

func parseClockTime(text string, now time.Time) (time.Time, error) {
	if _, err := time.Parse(time.DateOnly, text); err == nil {
		return time.Time{}, fmt.Errorf("a day is ambiguous; add the time, as in %sT09:30Z", text)
	}
	text, weekday, err := reorderDate(text, now)
	if err != nil {
		return time.Time{}, err
	}
	m := clockTime.FindStringSubmatch(text)
	if m == nil {
		return time.Time{}, errSyntax
	}
	day, minute, second, zone := m[1], m[2], cmp.Or(m[3], ":00"), m[4]
	location, err := parseZone(zone, now)
	if err != nil {
		return time.Time{}, err
	}
	switch strings.ToLower(day) {
	case "", "today":
		day = now.In(location).Format(time.DateOnly)
	case "yesterday":
		day = now.In(location).AddDate(0, 0, -1).Format(time.DateOnly)
	}
	reading, err := time.Parse(time.DateTime, day+" "+minute+second)
	if err != nil {
		return time.Time{}, errNoSuchTime
	}
	if weekday != "" && !strings.EqualFold(weekday, reading.Format("Mon")) {
		return time.Time{}, fmt.Errorf("%s is a %s; check the day", day, reading.Weekday())
	}
	at, _ := time.ParseInLocation(time.DateTime, day+" "+minute+second, location) // It has just been parsed.
	// Servers log in UTC, and people read their own clocks. The hours around it show a change to or from summer time.
	if zone == "" && !(isUTC(at.Add(-2*time.Hour)) && isUTC(at.Add(2*time.Hour))) {
		return time.Time{}, fmt.Errorf("the time zone is ambiguous; write %s for local time, or %sZ for UTC",
			at.Format("2006-01-02T15:04:05.999-07:00"), day+"T"+minute+second)
	}
	return checkZone(at, reading.Format(time.DateTime), zone)
}
