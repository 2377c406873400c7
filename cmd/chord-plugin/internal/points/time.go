package points

import (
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
	errSyntax = errors.New(`expected latest, an age such as 10m, or a time such as 2027-01-04T09:30:00Z or "09:30 UTC"`)

	agePart  = regexp.MustCompile(`^(\d{1,6}(?:\.\d+)?) ?([a-z]+) ?`)
	ageUnits = map[time.Duration][]string{
		time.Second:    {"s", "sec", "secs", "second", "seconds"},
		time.Minute:    {"m", "min", "mins", "minute", "minutes"},
		time.Hour:      {"h", "hr", "hrs", "hour", "hours"},
		24 * time.Hour: {"d", "day", "days"},
	}
	// clockTime captures the day, the hour and minute, the seconds, and the zone.
	clockTime = regexp.MustCompile(`^(?:(\d{4}-\d\d-\d\d|TODAY|YESTERDAY)[T ])?(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)? ?(.*)$`)
	// offset captures the sign and hours, and the minutes. Go's programs print the zone's name after them.
	offset = regexp.MustCompile(`^(?:UTC|GMT)?([+-]\d\d):?(\d\d)?(?: [A-Z]{3,5})?$`)
)

// FormatTime returns the exact time of a point, as ParseTime accepts it.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// ParseTime parses a time in the past, as a person types or pastes it. It returns zero for "latest". The location of now
// is the local time zone.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.ToUpper(strings.Join(strings.Fields(text), " "))
	if text == "LATEST" || text == "NOW" {
		return time.Time{}, nil
	}
	if age, ok := parseAge(strings.ToLower(text)); ok {
		return now.Add(-age), nil
	}
	at, err := time.Parse("20060102T150405Z", text) // as in the names of the files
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
	m := clockTime.FindStringSubmatch(text)
	if m == nil {
		return time.Time{}, errSyntax
	}
	day, minute, second, zone := m[1], m[2], m[3], m[4]
	location, err := parseZone(zone, now)
	if err != nil {
		return time.Time{}, err
	}
	switch day {
	case "", "TODAY":
		day = now.In(location).Format(time.DateOnly)
	case "YESTERDAY":
		day = now.In(location).AddDate(0, 0, -1).Format(time.DateOnly)
	}
	if second == "" {
		second = ":00"
	}
	at, err := time.ParseInLocation(time.DateTime, day+" "+minute+second, location)
	if err != nil {
		return time.Time{}, errors.New("there is no such day or time of day")
	}
	// Servers log in UTC, and people read their own clocks. The hours around it show a change to or from summer time.
	if zone == "" && !(isUTC(at.Add(-2*time.Hour)) && isUTC(at.Add(2*time.Hour))) {
		return time.Time{}, fmt.Errorf("the time zone is ambiguous; write %s for local time, or %sZ for UTC",
			at.Format("2006-01-02T15:04:05.999-07:00"), day+"T"+minute+second)
	}
	return at, nil
}

func isUTC(t time.Time) bool {
	_, seconds := t.Zone()
	return seconds == 0
}

func parseZone(zone string, now time.Time) (*time.Location, error) {
	switch zone {
	case "":
		return now.Location(), nil
	case "Z", "UTC", "GMT":
		return time.UTC, nil
	}
	if m := offset.FindStringSubmatch(zone); m != nil {
		parsed, err := time.Parse("-0700", (m[1] + m[2] + "00")[:len("-0700")])
		if err == nil {
			_, seconds := parsed.Zone()
			return time.FixedZone("", seconds), nil
		}
	}
	return nil, fmt.Errorf("%q is ambiguous or no time zone; use the 24-hour clock, with UTC or an offset such as +01:00", zone)
}
