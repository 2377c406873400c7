package points

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2027, 1, 4, 10, 0, 0, 0, time.UTC)
	east := now.In(time.FixedZone("CET", 3600))
	for _, text := range []string{
		"30m", "30m ago", "-30m", "30 Minutes ago", "0.5h", "29m60s", " 1800s\r\n", "0h 30min",
		"2027-01-04T09:30:00Z", "2027-01-04t09:30z", "2027-01-04 09:30:00 UTC", "2027-01-04T09:30:00.000Z", "20270104T093000Z",
		"20270104T093000.000Z", "2027-01-04T10:30:00+01:00", "2027-01-04 10:30:00 +0100 CET", "2027-01-04 04:30-05", "9:30 utc",
		"today 09:30Z", "2027-01-03 23:30 -10:00", "yesterday 23:30 -10:00",
		// date in several locales, date -R, journalctl and systemctl
		"Mon Jan  4 10:30:00 CET 2027", "Mon Jan  4 09:30:00 AM UTC 2027", "Sun Jan  3 11:30:00 PM -10 2027", "Mon 04 Jan 2027 10:30:00 AM CET",
		"Mon  4 Jan 09:30:00 GMT 2027", "Mon, 04 Jan 2027 10:30:00 +0100", "Jan 04 09:30:00.000000 UTC", "Mon 2027-01-04 10:30:00 CET",
		"10:30 Europe/Paris", "2027-01-04 04:30 America/New_York", "Jan 04 18:30:00 Asia/Tokyo",
	} {
		got, err := ParseTime(text, east)
		require.NoError(t, err, text)
		require.Equal(t, "2027-01-04T09:30:00.000Z", FormatTime(got), text)
	}
	for text, want := range map[string]string{
		"09:30":      "write 2027-01-04T09:30:00+01:00 for local time, or 2027-01-04T09:30:00Z for UTC",
		"2027-01-04": "add the time", "09:30 CST": "ambiguous", "9:30 pm": "24-hour clock", "10:30Z": "in the future",
		"2026-02-30 09:30Z": "no such day", "25:00Z": "no such day", "0001-01-01T00:00:00Z": "before 1970",
		"": "expected", "10": "expected", "1 month": "expected", "01/04/2027 09:30": "expected", "999999d": "expected",
		"Jan 04 09:30:00": "for local time", "Tue Jan 4 09:30:00 UTC 2027": "is a Monday", "Mon Jan 4 09:30:00 IST 2027": "ambiguous",
		"Jan 32 09:30 UTC": "no such day", "Jan 4 13:30 PM UTC": "no such day", "Jan 4": "expected", "09:30 Europe/Nowhere": "no time zone",
		"Jan 4 09:30 UTC host": "no time zone", "2026-10-25 02:30 Europe/Paris": "were changed", "2026-03-29 02:30 Europe/Paris": "were changed",
	} {
		_, err := ParseTime(text, east)
		require.ErrorContains(t, err, want, text)
	}
	got, err := ParseTime("09:30", now)
	require.NoError(t, err)
	require.Equal(t, 30*time.Minute, now.Sub(got))
	got, err = ParseTime("Dec 31 23:00:00", now)
	require.NoError(t, err)
	require.Equal(t, "2026-12-31T23:00:00.000Z", FormatTime(got))
	got, err = ParseTime("Latest", now)
	require.NoError(t, err)
	require.Zero(t, got)
}

// At the end of summer time, only its abbreviation says which hour date has meant.
func TestParseTimeTellsTheRepeatedHourByItsAbbreviation(t *testing.T) {
	paris, err := time.LoadLocation("Europe/Paris")
	require.NoError(t, err)
	for zone, want := range map[string]string{"CEST": "2026-10-25T00:30:00.000Z", "CET": "2026-10-25T01:30:00.000Z"} {
		got, err := ParseTime("Sun Oct 25 02:30:00 "+zone+" 2026", time.Date(2027, 1, 4, 10, 0, 0, 0, paris))
		require.NoError(t, err)
		require.Equal(t, want, FormatTime(got))
	}
}

// Go uses UTC if it cannot load the zone that TZ names.
func TestUnknownLocalZoneIsNotUTC(t *testing.T) {
	now := time.Date(2027, 1, 4, 10, 0, 0, 0, time.UTC)
	for tz, known := range map[string]bool{"": true, "UTC": true, ":UTC": true, "JST-9": false, "Europe/Nowhere": false} {
		_, err := ParseTime("09:30", inLocalZone(now, tz))
		if known {
			require.NoError(t, err, tz)
		} else {
			require.ErrorContains(t, err, "TZ names no known time zone", tz)
		}
		for _, text := range []string{"09:30 UTC", "18:30 +09", "30m"} {
			got, err := ParseTime(text, inLocalZone(now, tz))
			require.NoError(t, err, tz)
			require.Equal(t, 30*time.Minute, now.Sub(got), tz)
		}
	}
}
