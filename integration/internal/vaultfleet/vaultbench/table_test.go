package vaultbench

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The medians of these rates are 200 and 190, although the second storage is faster in most rounds and in total.
func TestRatioAgreesWithRatesWhenTheMachineSlowsDown(t *testing.T) {
	kinds := allKinds[:2]
	var rounds []round
	for _, rates := range [][2]float64{{300, 360}, {200, 190}, {100, 110}} {
		rounds = append(rounds, round{
			{"writes", kinds[0].name}: {rate: rates[0]},
			{"writes", kinds[1].name}: {rate: rates[1]},
		})
	}
	table := resultTable(kinds, []workload{{name: "writes"}}, rounds)
	require.Equal(t, []string{"writes per second", "200", "220", "1.10 (0.95 to 1.20)"}, table[1])
}
