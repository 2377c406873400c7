package main

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/migrate"
)

// unfinishedMove is formatted with the numbers of the servers so far, and of all.
const unfinishedMove = `not finished: %d of %d servers compared. Run the same command on each of the others.
If one is dead or out of reach, it alone may have the last writes and revocations. Those are safe if the others went on
serving after it had failed. Otherwise start them on Raft, wait until one is active, and stop them again.
Then repeat the command on each, with -missing and the number of servers that are lost.
`

// printMove prints the result of one step of a move.
func (a *clientFlags) printMove(m *migrate.ImportReport) error {
	v, newest := m.Move, m.Move.Newest()
	if m.Keys == 0 {
		fmt.Fprintf(a.stdout, "the ring already has index %d, so nothing was written\n", v.Imported)
	} else if err := a.printCopied(m); err != nil {
		return err
	}
	if !v.Finished {
		_, err := fmt.Fprintf(a.stdout, unfinishedMove, len(v.Servers), len(newest.Peers))
		return err
	}
	if n := v.Remaining(); n > 0 {
		fmt.Fprintf(a.stderr, "warning: finishing without %s. Whatever only a missing one has applied is lost, "+
			"and it must never start on Raft again\n", count(n, "server"))
	}
	_, err := fmt.Fprintf(a.stdout, "verified: the ring equals %s, the newest of %s, with %s and SHA-256 %s\n",
		printable.Line(newest.Name), count(len(v.Servers), "server"), count(v.Keys, "key"), v.SHA256)
	return err
}
