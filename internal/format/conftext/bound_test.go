package conftext

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCostlyFilesAreRefusedUnparsed(t *testing.T) {
	const many = 60_000
	for text, want := range map[string]string{
		"seeds = " + strings.Repeat("[", many):              "f:1, column 16391: the file has more than 16384 words and symbols",
		`{"seeds": ` + strings.Repeat("[", many):            "words and symbols",
		"name = " + strings.Repeat(`"${`, many):             "words and symbols",
		"expect = " + strings.Repeat("-", many) + "1":       "words and symbols",
		`name = "` + strings.Repeat("%{if true}", many):     "words and symbols",
		"expect = 1e600000000":                              "the number is too large",
		`{"expect": 1e600000000}`:                           "the number is too large",
		"seeds = [for a in [1, 2] : [for b in [1, 2] : b]]": "loops are not supported",
	} {
		_, err := ParseFile("f", []byte(text))
		require.ErrorContains(t, err, want, "%.40s", text)
	}
}

func TestLargeFilesAreNotCostly(t *testing.T) {
	seeds := "[" + strings.Repeat(`"[fd00::1]:7946", "node-1/for",`, 1024) + `"last"]`
	for _, text := range []string{"# for [[[ -\nmax_value_size = 8 * 1024\nseeds = " + seeds, `{"seeds": ` + seeds + "}"} {
		attributes, err := ParseFile("f", []byte(text))
		require.NoError(t, err)
		values, err := Values(attributes["seeds"])
		require.NoError(t, err)
		require.Len(t, values, 2049)
	}
}
