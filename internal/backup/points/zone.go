package points

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // The image has no zone files.
)

var (
	// offset captures the sign and hours, and the minutes. Go's programs print the zone's name after them.
	offset = regexp.MustCompile(`(?i)^(?:UTC|GMT)?([+-]\d\d):?(\d\d)?(?: [A-Z]{3,5})?$`)
	// unknownZone stands for a value of TZ that Go has replaced with UTC.
	unknownZone = time.FixedZone("unknown", 0)
)

// Now returns the current time for ParseTime. tz is the value of the variable TZ.
func Now(tz string) time.Time { return inLocalZone(time.Now(), tz) }

func inLocalZone(now time.Time, tz string) time.Time {
	tz = strings.TrimPrefix(tz, ":")
	if now.Location().String() == "UTC" && tz != "" && tz != "UTC" {
		return now.In(unknownZone)
	}
	return now
}

// parseZone returns the location that a zone stands for. An abbreviation can only be the local zone's, which
// checkZone verifies once the time is known.
func parseZone(zone string, now time.Time) (*time.Location, error) {
	if isNameOfUTC(zone) {
		return time.UTC, nil
	}
	if m := offset.FindStringSubmatch(zone); m != nil {
		parsed, err := time.Parse("-0700", (m[1] + m[2] + "00")[:len("-0700")])
		if err != nil {
			return nil, errNoZone(zone)
		}
		_, seconds := parsed.Zone()
		return time.FixedZone("", seconds), nil
	}
	if isZoneName(zone) {
		location, err := time.LoadLocation(zone)
		if err != nil {
			return nil, errNoZone(zone)
		}
		return location, nil
	}
	if now.Location() == unknownZone {
		return nil, errors.New("the variable TZ names no known time zone; end the time with UTC, an offset such as +01:00, " +
			"or a name such as Europe/Paris")
	}
	return now.Location(), nil
}

func isZoneName(zone string) bool { return strings.Contains(zone, "/") }

func errNoZone(zone string) error {
	return fmt.Errorf("%q is ambiguous or no time zone; use the 24-hour clock, with UTC, an offset such as +01:00, "+
		"or a name such as Europe/Paris", zone)
}

// checkZone returns the one moment that a reading of the clock stands for. at is what time.Date has made of that reading
// in the location that parseZone has returned for zone.
func checkZone(at time.Time, reading, zone string) (time.Time, error) {
	isAbbreviation := zone != "" && !isZoneName(zone) && !offset.MatchString(zone) && !isNameOfUTC(zone)
	// At the end of summer time, the clock shows an hour twice. At its start, it skips one.
	var moments []time.Time
	for _, shift := range []time.Duration{-time.Hour, -30 * time.Minute, 0, 30 * time.Minute, time.Hour} {
		moment := at.Add(shift)
		name, _ := moment.Zone()
		if moment.Format(time.DateTime) == reading && (!isAbbreviation || strings.EqualFold(name, zone)) {
			moments = append(moments, moment)
		}
	}
	switch {
	case len(moments) == 1:
		return moments[0], nil
	case isAbbreviation:
		return time.Time{}, errNoZone(zone)
	}
	return time.Time{}, fmt.Errorf("the clocks in %s were changed at that time; use UTC or an offset such as +01:00", at.Location())
}

func isNameOfUTC(zone string) bool {
	return strings.EqualFold(zone, "Z") || strings.EqualFold(zone, "UTC") || strings.EqualFold(zone, "GMT")
}

func isUTC(t time.Time) bool {
	_, seconds := t.Zone()
	return seconds == 0
}
