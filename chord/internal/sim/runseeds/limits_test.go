package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLimitBecomesAVariable(t *testing.T) {
	edited, declares, err := limit{dir: "a/p", name: "page", small: "1, 2"}.edit(`package p

const page, twice = 100, 2 * page

func size() int { return page }
`)
	require.NoError(t, err)
	require.True(t, declares)
	require.Equal(t, `package p`+shrinkImport+`

const pageUsual, twice = 100, 2 * pageUsual

func size() int { return page }
var page = shrink.Limit("p.page", "p.page", pageUsual, 1, 2)
`, edited)
}

func TestLimitsExist(t *testing.T) {
	_, err := editLimits("../../../..", limits)
	require.NoError(t, err)
	_, err = editLimits("../../../..", []limit{{dir: "chord", name: "gone"}})
	require.ErrorContains(t, err, "has no constant gone")
}
