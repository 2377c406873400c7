package command

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/migrate"
)

const missingAdvice = `Leave this running, and start the same command on each of the others. This server cannot start meanwhile.
If any of them has already printed "verified", the move is complete, and you can press Ctrl-C.
If one is dead or out of reach, it alone may have the last writes and revocations. Those are safe if the others went on
serving after it had failed. Otherwise press Ctrl-C, start them on Raft, wait until one is active, and stop them again.
Then repeat the command on each, with -missing 1.
`

// showWaiting returns a function that says what a move is waiting for.
func (a *clientFlags) showWaiting() func(*migrate.Move, bool) {
	advice := missingAdvice
	return func(v *migrate.Move, isComplete bool) {
		if isComplete {
			fmt.Fprintf(a.stderr, "waiting for the import of %s, which is the newest\n", printable.Line(v.Newest().Name))
			return
		}
		all := len(v.Newest().Peers)
		fmt.Fprintf(a.stderr, "waiting: %d of %d servers are here\n%s", all-v.Absent(), all, advice)
		advice = ""
	}
}

// printMove prints the result of a move.
func (a *clientFlags) printMove(m *migrate.ImportReport) error {
	v := m.Move
	if m.Keys > 0 {
		if err := a.printCopied(m); err != nil {
			return err
		}
	}
	if n := v.Absent(); n > 0 {
		fmt.Fprintf(a.stderr, "warning: finished without %s. Whatever only a missing one has applied is lost, "+
			"and it must never start on Raft again\n", count(n, "server"))
	}
	_, err := fmt.Fprintf(a.stdout, "verified: the ring equals %s, the newest of %s, with %s and SHA-256 %s\n",
		printable.Line(v.Newest().Name), count(len(v.Servers), "server"), count(v.Keys, "key"), v.SHA256)
	return err
}
