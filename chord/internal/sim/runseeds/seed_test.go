package main

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFailureNamesItsScenarioAndReplay(t *testing.T) {
	r := runner{sim: simulations["hosts"], args: []string{"-scenario", "socket"}, rule: "lease"}
	res := result{
		seed: 7, err: errors.New("exit status 1"), scenario: "socket/kills", path: "7.log",
		log: "00:01.0000 FAULT s4 is killed\n00:02.0000 write 3\n00:03.0000 FAIL safety: stale\n",
	}
	require.Equal(t, `--- FAIL: seed 7: scenario socket/kills: 00:03.0000 FAIL safety: stale
00:01.0000 FAULT s4 is killed
00:03.0000 FAIL safety: stale
    calls and logs: 7.log; replay: make sim-hosts SEEDS=1 SEED=7 ARGS='-- -scenario socket -rule=lease'
`, r.report(res, true))
	require.Equal(t, "make sim-node SEEDS=1 SEED=7", runner{sim: simulations["nodes"]}.replayCommand(7))
}
