package conftext

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseBytes(t *testing.T) {
	for text, want := range map[string]int{
		"1024": 1024, "+1024": 1024, "2048B": 2048, "512MiB": 512 << 20, "512Mi": 512 << 20, "512 mib": 512 << 20,
		"1.5GiB": 1536 << 20, "1TiB": 1 << 40,
	} {
		got, err := ParseBytes(text, 1<<10, 1<<40)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for text, want := range map[string]string{
		"512MB": "the unit MB is ambiguous; write 512MiB", "2g": "write 2GiB", "5 pages": "the unit must be",
		"1024.5": "a fraction needs a unit", "1,5GiB": "a number and a unit", "MiB": "a number and a unit", "": "a number",
		"1023": "out of range", "-1GiB": "out of range", "1025GiB": "out of range", "9223372036854775807GiB": "out of range",
	} {
		_, err := ParseBytes(text, 1<<10, 1<<40)
		require.ErrorContains(t, err, want, text)
	}
}
