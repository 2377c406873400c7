package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

const (
	// maxSessionsSearched is the number of sessions that are searched for a lock under another prefix.
	maxSessionsSearched = 32
	// hostSearchTimeout is the longest that the search delays a command.
	hostSearchTimeout = 3 * time.Second
)

const yesUsage = "Do not ask for confirmation if a Vault or OpenBao server is active"

// activeHostWarning is formatted with the locks that are held.
const activeHostWarning = `warning: a Vault or OpenBao server is active: a session holds %s
Unsealed servers keep the old data and encryption keys in memory. They can serve that data,
and write entries that other servers cannot decrypt. Seal all servers first (see "Seal all
servers" in docs/operations.md). If this command goes ahead, restart every server as soon as
it has finished, and only then unseal them.
`

const uncheckedHostWarning = `warning: the ring did not say in time whether a Vault or OpenBao server is active
If any is unsealed, restart every server as soon as this command has finished.
`

// everyPrefix is the argument of confirmUnderHost for a command that changes all keys.
func everyPrefix(string) bool { return true }

// confirmUnderHost warns if a command is about to change the keys of an active Vault or OpenBao server. changes
// reports whether it changes a key under a prefix. A user at a terminal must then confirm, unless yes is set.
// Only that answer can stop the command, because a restore must also work in a ring that answers nothing else.
func (a *clientFlags) confirmUnderHost(
	ctx context.Context, agent *httpapi.Client, yes bool, changes func(prefix string) bool,
) error {
	active, err := a.warnOfHost(ctx, agent, changes)
	if !active {
		return err
	}
	return a.confirmAtTerminal(ctx, yes)
}

// confirmGoingBack is confirmUnderHost, except that a command with -at must be confirmed if it finds an active server.
// In a pod its key occupies standard input, so nobody can be asked. Without -at, earlier scripts rely on its going ahead.
func (a *clientFlags) confirmGoingBack(
	ctx context.Context, agent *httpapi.Client, at string, yes bool, changes func(prefix string) bool,
) error {
	if at == "" {
		return a.confirmUnderHost(ctx, agent, yes, changes)
	}
	active, err := a.warnOfHost(ctx, agent, changes)
	if !active {
		return err
	}
	return a.requireConfirmation(ctx, yes)
}

// warnOfHost prints the warning of confirmUnderHost, and reports whether a server is known to be active.
func (a *clientFlags) warnOfHost(ctx context.Context, agent *httpapi.Client, changes func(prefix string) bool) (active bool, _ error) {
	search, cancel := context.WithTimeout(ctx, min(hostSearchTimeout, a.timeout))
	defer cancel()
	locks, complete := findHostLocks(search, agent)
	locks = slices.DeleteFunc(locks, func(key string) bool { return !changes(strings.TrimSuffix(key, hostkeys.ActiveLock)) })
	switch {
	case ctx.Err() != nil:
		return false, fmt.Errorf("nothing was changed: %w", ctx.Err())
	case len(locks) == 0 && complete:
		return false, nil
	case len(locks) == 0:
		fmt.Fprint(a.stderr, uncheckedHostWarning)
		return false, nil
	}
	fmt.Fprintf(a.stderr, activeHostWarning, quoted(locks))
	return true, nil
}

// confirmAtTerminal asks whether to go on after a warning, unless yes is set or nobody could answer.
func (a *clientFlags) confirmAtTerminal(ctx context.Context, yes bool) error {
	// A script that captures standard error would wait for the answer to a question that nobody sees.
	if yes || !isTerminal(a.stdin) || !isTerminal(a.stderr) {
		return nil
	}
	return a.askYes(ctx)
}

// requireConfirmation is like confirmAtTerminal, but fails if nobody could answer.
func (a *clientFlags) requireConfirmation(ctx context.Context, yes bool) error {
	if !yes && !(isTerminal(a.stdin) && isTerminal(a.stderr)) {
		return errors.New("nothing was changed; add -yes to continue anyway")
	}
	return a.confirmAtTerminal(ctx, yes)
}

// findHostLocks returns the held locks of hosts, in order. It lists no keys, so its cost does not depend on their
// number. complete is false if the ring was unavailable. What the token may not read, or the agent does not
// support, counts as not held.
func findHostLocks(ctx context.Context, agent *httpapi.Client) (locks []string, complete bool) {
	s := &hostSearch{agent: agent}
	// Reading the usual keys needs no access to sessions, and works with any number of them.
	for _, key := range []string{hostkeys.ActiveLock, hostkeys.ConsulPrefix + hostkeys.ActiveLock} {
		s.requests.Go(func() { s.readLock(ctx, key) })
	}
	sessions, err := agent.Sessions(ctx)
	s.record(err)
	for _, session := range likeliestHolders(sessions) {
		s.requests.Go(func() { s.readSession(ctx, session.ID) })
	}
	s.requests.Wait()
	slices.Sort(s.locks)
	return slices.Compact(s.locks), !s.unavailable
}

// likeliestHolders returns up to maxSessionsSearched sessions, beginning with Vault's.
func likeliestHolders(sessions []*backend.Session) []*backend.Session {
	rank := func(s *backend.Session) int {
		if s.Name == hostkeys.ConsulSessionName {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(sessions, func(a, b *backend.Session) int { return cmp.Compare(rank(a), rank(b)) })
	return sessions[:min(len(sessions), maxSessionsSearched)]
}

// hostSearch collects the results of the concurrent requests of findHostLocks.
type hostSearch struct {
	agent    *httpapi.Client
	requests sync.WaitGroup

	mu          sync.Mutex
	locks       []string
	unavailable bool
}

func (s *hostSearch) readLock(ctx context.Context, key string) {
	entry, err := s.agent.Get(ctx, key, backend.GetOptions{})
	if err != nil || entry == nil || entry.Session == "" {
		s.record(err)
		return
	}
	s.record(nil, key)
}

func (s *hostSearch) readSession(ctx context.Context, id string) {
	held, err := s.agent.Locks(ctx, id)
	if err != nil {
		s.record(err)
		return
	}
	for _, item := range held.Items {
		if item.Name == hostkeys.ActiveLock || strings.HasSuffix(item.Name, "/"+hostkeys.ActiveLock) {
			s.record(nil, item.Name)
		}
	}
}

// record adds the outcome of one request.
func (s *hostSearch) record(err error, locks ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.locks = append(s.locks, locks...)
	if code := backend.CodeOf(err); code == backend.NoQuorum || code == backend.NotReady {
		s.unavailable = true
	}
}
