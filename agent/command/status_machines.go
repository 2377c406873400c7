package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const unknownMembers = `warning: %d members are running, but init knows only %d machines, so the others get no new certificates.
chord-plugin ring lists them. If you have dropped one, see "Remove a live member" in docs/operations.md.
`

// addOtherMachines adds the problems of the other machines, if the command has picked one for a whole ring. Only a node
// itself knows about its certificates, its configuration and its server. It reports whether all have answered, and are ready.
func (a *clientFlags) addOtherMachines(status *ringadmin.Status) (complete bool, _ error) {
	if a.picked.Ring == nil {
		return true, nil
	}
	answers, stop, err := a.askMachines(a.picked, min(machineTimeout, a.timeout))
	if err != nil {
		return false, err
	}
	defer stop()
	var others []*ringadmin.Status
	complete = true
	for i, m := range a.picked.Machines {
		other, err := answers[i]()
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("it did not answer in time") // The client's error begins with "no quorum".
		}
		switch {
		case m.Name == status.Name:
		case err != nil:
			complete = false
			fmt.Fprintf(a.stderr, "could not ask %s for its own problems: %v\n", m.Name, err)
			if status.Alive < len(a.picked.Machines) { // Otherwise the fault is between this command and that machine.
				fmt.Fprintf(a.stderr, "If that machine is gone for good, run: chord-plugin init -drop %s\n", m.Name)
			}
		default:
			others = append(others, other)
			if !other.Ready() && status.Ready() {
				complete = false
				fmt.Fprintf(a.stderr, "%s is not ready: %s\n", m.Name, cmp.Or(other.NotReady, other.Reason, other.State))
			}
		}
	}
	if status.Alive > len(a.picked.Machines) {
		fmt.Fprintf(a.stderr, unknownMembers, status.Alive, len(a.picked.Machines))
	}
	problem.Merge(status, others)
	return complete, nil
}
