package catalog

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// MaxRegistrationBytes limits the registrations of one agent, in bytes of JSON.
	MaxRegistrationBytes = 512 << 10
	// publishRetryInterval is the delay between attempts to publish a change in the ring.
	publishRetryInterval = time.Second
	// publishTimeout bounds an attempt in the background. publishWait bounds the attempt for which a
	// request waits.
	publishTimeout = 10 * time.Second
	publishWait    = 2 * time.Second
	// timerPublish names the timer of the next attempt. The timers of a check are named by one of the other
	// two prefixes and the check's ID.
	timerPublish    = "tell"
	timerExpire     = "expire/"
	timerDeregister = "withdraw/"
)

// Registrations holds the services and checks of one agent by ID. It is stored in the ring as JSON.
type Registrations struct {
	Services map[string]*Instance
	Checks   map[string]*Check
}

func newRegistrations() Registrations {
	return Registrations{Services: map[string]*Instance{}, Checks: map[string]*Check{}}
}

// clone returns a copy that can be modified. It copies the checks, which are changed in place, and shares
// the services.
func (r *Registrations) clone() Registrations {
	c := Registrations{Services: maps.Clone(r.Services), Checks: make(map[string]*Check, len(r.Checks))}
	for id, one := range r.Checks {
		copied := *one
		c.Checks[id] = &copied
	}
	return c
}

// Registry holds the services and checks that are registered at this agent. It publishes them in the ring
// under the agent's name, with a session that is bound to the agent, so they remain there as long as the
// agent runs. The agent's own copy is authoritative.
type Registry struct {
	cfg    RegistryConfig
	timers *timers
	// publishLock is held while reading or writing this agent's announcement in the ring.
	publishLock chan struct{}
	ctx         context.Context
	cancel      context.CancelFunc

	mu    sync.Mutex
	local Registrations
	// changes counts the updates, and published how many of them the ring has. text is the JSON that was
	// last published, or nil if a later attempt may have replaced it.
	changes, published uint64
	text               []byte
	// session holds the announcement, or will once an attempt succeeds. It is empty if there is none.
	session string
	// resumed is set once the announcement from before the agent's start has been loaded.
	resumed bool
}

// RegistryConfig holds the dependencies of a Registry.
type RegistryConfig struct {
	// Datacenter is the datacenter of all nodes.
	Datacenter string
	// NodeName returns the name of this agent's node.
	NodeName func(ctx context.Context) (string, error)
	// Sessions and Renewer are nil if the backend has no sessions.
	Sessions backend.Sessions
	Renewer  *Renewer
	// Host stores announcements in the ring, and requires Sessions and Renewer. If it is nil, only this
	// agent knows its services.
	Host   Host
	Logger hclog.Logger
}

// NewRegistry returns an empty registry. The caller must call Start, and eventually Close.
func NewRegistry(cfg RegistryConfig) *Registry {
	r := &Registry{cfg: cfg, timers: newTimers(), publishLock: make(chan struct{}, 1), local: newRegistrations()}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Start begins to load what the agent had announced before it restarted.
func (r *Registry) Start() { r.timers.set(timerPublish, 0, r.publishInBackground) }

// Close stops the timers and waits for those that are running. It leaves the announcement in the ring.
func (r *Registry) Close() {
	r.cancel()
	r.timers.close()
}

// Update applies do to the registrations atomically, and publishes the result. If do fails, Update returns
// its error and changes nothing. If publishing fails, the registry keeps retrying in the background.
func (r *Registry) Update(ctx context.Context, do func(to *Registrations) error) error {
	r.mu.Lock()
	to := r.local.clone()
	err := do(&to)
	if err == nil {
		err = to.checkSize()
	}
	if err == nil {
		r.schedule(&to)
		r.local = to
		r.changes++
	}
	r.mu.Unlock()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, publishWait)
	defer cancel()
	if r.publish(ctx) != nil {
		r.timers.set(timerPublish, publishRetryInterval, r.publishInBackground)
	}
	return nil
}

// checkSize returns an error if the registrations exceed MaxRegistrationBytes.
func (r *Registrations) checkSize() error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if len(text) > MaxRegistrationBytes {
		return backend.Errorf(backend.TooLarge, "", "the services and checks of this agent would take %d bytes, and the limit is %d; deregister some, or register them at other agents", len(text), MaxRegistrationBytes)
	}
	return nil
}

// schedule restarts the timers of checks that have a new report, and cancels the timers of removed checks.
// The caller holds mu.
func (r *Registry) schedule(to *Registrations) {
	for id := range r.local.Checks {
		if to.Checks[id] == nil {
			r.timers.cancel(timerExpire + id)
			r.timers.cancel(timerDeregister + id)
		}
	}
	for id, now := range to.Checks {
		before := r.local.Checks[id]
		if lastReport := now.lastReport; before == nil || before.lastReport != lastReport {
			r.timers.set(timerExpire+id, now.TTL, func() { r.expire(id, lastReport) })
		}
		switch {
		case now.Status != Critical:
			r.timers.cancel(timerDeregister + id)
		case now.Withdraw > 0 && (before == nil || before.Status != Critical):
			r.timers.set(timerDeregister+id, now.Withdraw, func() { r.deregister(id) })
		}
	}
}

// expire makes a check critical if it has had no report for its TTL.
func (r *Registry) expire(id string, lastReport time.Time) {
	_ = r.Update(r.ctx, func(to *Registrations) error {
		c := to.Checks[id]
		if c == nil || c.lastReport != lastReport || c.Status == Critical {
			return errNoChange
		}
		c.Status = Critical
		c.Output = "TTL expired: this check was not updated for " + c.TTL.String()
		return nil
	})
}

// deregister removes the service of a check that has been critical for too long.
func (r *Registry) deregister(id string) {
	_ = r.Update(r.ctx, func(to *Registrations) error {
		if c := to.Checks[id]; c == nil || c.Status != Critical || !to.RemoveService(c.ServiceID) {
			return errNoChange
		}
		return nil
	})
}

// errNoChange aborts an update that has nothing to change.
var errNoChange = backend.Errorf(backend.Conflict, "", "nothing has changed")

// RemoveService removes a service and its checks. It reports whether the service existed.
func (r *Registrations) RemoveService(service string) bool {
	_, there := r.Services[service]
	delete(r.Services, service)
	maps.DeleteFunc(r.Checks, func(_ string, c *Check) bool { return c.ServiceID == service })
	return there
}

// publishInBackground publishes pending changes, and schedules a retry if that fails.
func (r *Registry) publishInBackground() {
	ctx, cancel := context.WithTimeout(r.ctx, publishTimeout)
	defer cancel()
	if err := r.publish(ctx); err != nil && r.ctx.Err() == nil {
		r.cfg.Logger.Debug("could not publish this agent's services; will retry", "error", err)
		r.timers.set(timerPublish, publishRetryInterval, r.publishInBackground)
	}
}

// SessionEnded notifies the registry that a session has ended. If that session held the announcement, the
// registry publishes it again.
func (r *Registry) SessionEnded(id string) {
	r.mu.Lock()
	lost := id == r.session
	if lost {
		r.session = ""
		r.changes++
	}
	r.mu.Unlock()
	if lost {
		r.timers.set(timerPublish, 0, r.publishInBackground)
	}
}

// publish stores the registrations in the ring. The first call also loads the registrations from before the
// agent's restart.
func (r *Registry) publish(ctx context.Context) error {
	select {
	case r.publishLock <- struct{}{}:
		defer func() { <-r.publishLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	name, err := r.cfg.NodeName(ctx)
	if err != nil {
		return err
	}
	if !r.resumed {
		if err := r.resume(ctx, name); err != nil {
			return err
		}
		r.resumed = true
	}
	r.mu.Lock()
	changes, session := r.changes, r.session
	none := len(r.local.Services)+len(r.local.Checks) == 0
	text, err := json.Marshal(&r.local)
	// A report that repeats the status changes nothing in the ring.
	known := changes == r.published || r.cfg.Host == nil || session != "" && bytes.Equal(text, r.text)
	if !known {
		r.text = nil // If this attempt fails, the ring may hold either version.
	}
	r.mu.Unlock()
	switch {
	case known || err != nil:
		return err
	case none && session != "":
		err = r.cfg.Sessions.DestroySession(ctx, session) // This deletes the announcement too.
	case !none:
		err = r.announce(ctx, name, text, session)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// Do not store session here: SessionEnded may have cleared it in the meantime.
	r.published, r.text = changes, text
	if none {
		r.session = ""
	}
	return nil
}

// announce writes the registrations to the ring. It creates a session if there is none.
func (r *Registry) announce(ctx context.Context, name string, text []byte, session string) error {
	if session == "" {
		data, _ := json.Marshal(consulFields{Node: name, Agent: name, Hidden: true}) // Strings always encode.
		made, err := r.cfg.Renewer.CreateSession(ctx, &SessionSpec{bound: true, SessionOptions: backend.SessionOptions{
			Name: "services of " + name, Behavior: backend.BehaviorDelete, LockDelay: backend.NoLockDelay, Data: slices.Concat([]byte(consulData), data),
		}})
		if err != nil {
			return err
		}
		// The renewer keeps the session alive, and a failed Announce may still take effect. A retry must
		// therefore use the same session.
		session = made.ID
		r.mu.Lock()
		r.session = session
		r.mu.Unlock()
	}
	err := r.cfg.Host.Announce(ctx, name, text, session)
	if backend.CodeOf(err) == backend.Conflict {
		// A session of an earlier incarnation, which resume did not find, holds the name. Destroy it.
		var all *backend.ListResult
		if all, err = r.cfg.Host.Announced(ctx); err != nil {
			return err
		}
		for _, it := range all.Items {
			if it.Name == name && it.Entry.Session != session {
				err = r.cfg.Sessions.DestroySession(ctx, it.Entry.Session)
			}
		}
		if err == nil {
			err = r.cfg.Host.Announce(ctx, name, text, session)
		}
	}
	return err
}

// resume takes over the sessions, services and checks that the agent had before its restart. Newer
// registrations take precedence.
func (r *Registry) resume(ctx context.Context, name string) error {
	if r.cfg.Renewer == nil {
		return nil
	}
	if err := r.cfg.Renewer.Adopt(ctx, name); err != nil || r.cfg.Host == nil {
		return err
	}
	all, err := r.cfg.Host.Announced(ctx)
	if err != nil {
		return err
	}
	for _, it := range all.Items {
		before := newRegistrations()
		if it.Name != name || json.Unmarshal(it.Entry.Value, &before) != nil {
			continue
		}
		r.mu.Lock()
		to := r.local.clone()
		for id, s := range before.Services {
			if to.Services[id] == nil {
				to.Services[id] = s
			}
		}
		for id, c := range before.Checks {
			if to.Checks[id] == nil {
				c.lastReport = time.Now()
				to.Checks[id] = c
			}
		}
		r.schedule(&to)
		r.local, r.session = to, it.Entry.Session
		r.mu.Unlock()
	}
	return nil
}

// announcement holds one agent's registrations, and the index at which the ring stored them.
type announcement struct {
	Registrations
	index uint64
}

// announcements returns each agent's registrations, and the index of the latest change. Without a Host it
// returns only those of this agent.
func (r *Registry) announcements(ctx context.Context) (map[string]announcement, uint64, error) {
	if r.cfg.Host == nil {
		name, err := r.cfg.NodeName(ctx)
		return map[string]announcement{name: {r.Local(), 1}}, 1, err
	}
	page, err := r.cfg.Host.Announced(ctx)
	if err != nil {
		return nil, 0, err
	}
	all := make(map[string]announcement, len(page.Items))
	for _, it := range page.Items {
		one := announcement{newRegistrations(), it.Entry.ModifyIndex}
		if err := json.Unmarshal(it.Entry.Value, &one.Registrations); err != nil {
			return nil, 0, backend.Errorf(backend.Internal, "", "read what %s has registered: %w", it.Name, err)
		}
		all[it.Name] = one
	}
	return all, max(page.Index, 1), nil
}

// Local returns a copy of this agent's registrations.
func (r *Registry) Local() Registrations {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.local.clone()
}

// LocalChecks returns the checks of this agent by ID, as checks of the named node.
func (r *Registry) LocalChecks(node string) map[string]HealthCheck {
	local := announcement{Registrations: r.Local()}
	all := make(map[string]HealthCheck, len(local.Checks))
	for id, c := range local.Checks {
		all[id] = c.healthCheck(node, &local)
	}
	return all
}
