package main

import (
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/problem"
)

// addOtherMachines adds the problems of the other machines, if the command has picked one for a whole ring. Only a node
// itself knows about its certificates, its configuration and its server.
func (a *clientFlags) addOtherMachines(status *backend.Status) error {
	if a.picked.Ring == nil {
		return nil
	}
	answers, stop, err := a.askMachines(a.picked, min(machineTimeout, a.timeout))
	if err != nil {
		return err
	}
	defer stop()
	var others []*backend.Status
	for i, m := range a.picked.Machines {
		other, err := answers[i]()
		switch {
		case m.Name == status.Name:
		case err != nil: // If its member is down, the ring says so.
			fmt.Fprintf(a.stderr, "could not ask %s for its own problems: %v\n", m.Name, err)
		default:
			others = append(others, other)
		}
	}
	problem.Merge(status, others)
	return nil
}
