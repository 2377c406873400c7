package command

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// A command that changes the keys of an active Vault or OpenBao server needs a confirmation, and afterward ends that
// server's term.

const yesUsage = "Do not ask for confirmation if a Vault or OpenBao server is active"

// activeHostHelp is a paragraph for those commands.
const activeHostHelp = `A change to the keys of an active Vault or OpenBao server needs a confirmation or -yes.
That server then steps down, so that its successor reads the new values.`

// activeHostWarning is formatted with the locks that are held.
const activeHostWarning = `warning: a Vault or OpenBao server is active: a session holds %s
It steps down once its keys have been changed. Until then, it can serve the old data, and write
over the new. To avoid that, seal all servers first (see "Seal all servers" in docs/operations.md).
`

const uncheckedHostWarning = `warning: the ring did not say in time whether a Vault or OpenBao server is active
If this command changes the keys of one, restart that server afterward.
`

// A hostGuard protects the active servers from one command.
type hostGuard struct {
	*clientFlags
	agent *httpapi.Client
	yes   bool
	// change is nil until the command may go ahead. terms are those that it has found by then.
	change *activeserver.Change
	terms  activeserver.Terms
}

func (a *clientFlags) newHostGuard(agent *httpapi.Client, yes bool) *hostGuard {
	return &hostGuard{clientFlags: a, agent: agent, yes: yes}
}

// confirm returns an error if a change affects an active server, or if the ring does not say, unless the user agrees.
func (g *hostGuard) confirm(ctx context.Context, change activeserver.Change) error {
	terms, complete := g.find(ctx, change)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("nothing was changed: %w", ctx.Err())
	case len(terms) > 0:
		fmt.Fprintf(g.stderr, activeHostWarning, quoted(terms.Locks()))
	case !complete:
		fmt.Fprint(g.stderr, uncheckedHostWarning)
	}
	if len(terms) > 0 || !complete {
		if err := g.requireConfirmation(ctx, g.yes); err != nil {
			return err
		}
	}
	g.change, g.terms = &change, terms
	return nil
}

func (g *hostGuard) find(ctx context.Context, change activeserver.Change) (_ activeserver.Terms, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, min(defaultTimeout, g.timeout))
	defer cancel()
	return activeserver.Find(ctx, g.agent, change)
}

// endTerms makes the affected servers reload, even if the command has failed halfway or was interrupted. It searches again,
// because another server may have become active meanwhile. The earlier result covers a lock that the command has deleted.
func (g *hostGuard) endTerms(ctx context.Context) error {
	if g.change == nil {
		return nil
	}
	ctx = context.WithoutCancel(ctx)
	current, _ := g.find(ctx, *g.change) // If that fails, the earlier result is the best guess.
	maps.Copy(g.terms, current)
	if len(g.terms) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	if err := g.terms.End(ctx, g.agent); err != nil { // Not wrapped, because its code would imply that nothing was changed.
		return fmt.Errorf("keys were changed, but the active server may still serve the old values: %v\n"+
			"Restart that server, or run vault operator step-down", err)
	}
	fmt.Fprintf(g.stderr, "the server that held %s steps down, and its successor reads the new values\n", quoted(g.terms.Locks()))
	return nil
}

// changeKeys calls write, with the command's timeout, between confirm and endTerms.
func (a *clientFlags) changeKeys(
	ctx context.Context, agent *httpapi.Client, yes bool, change activeserver.Change, write func(context.Context) error,
) error {
	g := a.newHostGuard(agent, yes)
	if err := g.confirm(ctx, change); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	err := write(bounded)
	if code := backend.CodeOf(err); err != nil && code != backend.UnknownOutcome && code != backend.Internal {
		return err // Nothing was changed.
	}
	return errors.Join(err, g.endTerms(ctx))
}
