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
	} {
		_, err := ParseTime(text, east)
		require.ErrorContains(t, err, want, text)
	}
	got, err := ParseTime("09:30", now)
	require.NoError(t, err)
	require.Equal(t, 30*time.Minute, now.Sub(got))
	got, err = ParseTime("Latest", now)
	require.NoError(t, err)
	require.Zero(t, got)
}
