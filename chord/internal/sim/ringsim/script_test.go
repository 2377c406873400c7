package ringsim

import (
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestScripts runs the schedules in testdata/*.txt. Most violate linearizability if one protocol rule is
// disabled; see mutation_test.go. Use -rewrite to update the expected output, and commit the change only if
// you understand the difference.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		s := &Script{Trace: true}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			return s.Do(d.Cmd, arguments(d))
		})
	})
}

func arguments(d *datadriven.TestData) []string {
	var args []string
	for _, a := range d.CmdArgs {
		args = append(args, a.String())
	}
	return args
}
