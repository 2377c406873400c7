package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Activate puts the node's first configuration into effect. The configuration is durable before the node
// answers any request under it.
func (r *Reconfigurer) Activate(conf *ring.Configuration) error {
	r.activating.Lock()
	defer r.activating.Unlock()
	return r.activateLocked(conf)
}

// ActivateIf calls check and, if that succeeds, activates conf. No configuration is activated while check
// runs.
func (r *Reconfigurer) ActivateIf(conf *ring.Configuration, check func() error) error {
	r.activating.Lock()
	defer r.activating.Unlock()
	if err := check(); err != nil {
		return err
	}
	return r.activateLocked(conf)
}

// BeforeActivation runs do while no configuration can be activated. It fails if one is already active.
func (r *Reconfigurer) BeforeActivation(do func() error) error {
	r.activating.Lock()
	defer r.activating.Unlock()
	if r.core.State() != nil {
		return errors.New("node already belongs to a ring")
	}
	return do()
}

// activateLocked implements Activate. The caller must hold r.activating.
func (r *Reconfigurer) activateLocked(conf *ring.Configuration) error {
	if st := r.core.State(); st != nil {
		if current := st.Placement.Configuration(); current.RingID != conf.RingID {
			return fmt.Errorf("this node already belongs to ring %s, not to %s", current.RingID, conf.RingID)
		}
		return nil
	}
	if err := r.core.Context().Err(); err != nil {
		return err // stopping: the node learns the chosen configuration at its next start
	}
	if r.core.Store != nil && barrier.Holds(barrier.EnterDurable) {
		if err := r.core.Store.Install(conf); err != nil {
			return err
		}
	}
	st := r.core.NewState(conf)
	if err := r.replica.OpenShards(st.Placement, r.fencing.Entries()); err != nil {
		r.core.Fail(err)
		return err
	}
	r.core.Mesh.SetLevel(conf.Level)
	r.activatedAt = r.core.Uptime()
	r.core.SetState(st)
	r.core.Mesh.SetRing(conf.RingID, conf.Epoch)
	if err := r.core.Gossip.SetRing(conf.RingID, conf.Epoch); err != nil {
		r.core.Fail(err) // the node is in the ring but cannot announce it
		return err
	}
	r.core.Peers.Notify()
	r.core.MarkReady()
	r.core.Go(func() { r.purge(st) })
	r.wake()
	r.watch.Wake()
	r.warnIfZoneIgnored(conf)
	switch {
	case st.Member:
		r.core.Log.Info("serving as a member", "ring", conf.RingID, "epoch", conf.Epoch, "members", len(conf.New.Members))
	case r.core.Role == mesh.RoleMember:
		r.core.Log.Info("serving as a client until it has joined", "ring", conf.RingID, "members", len(conf.New.Members))
	default:
		r.core.Log.Info("serving as a client", "ring", conf.RingID, "epoch", conf.Epoch)
	}
	return nil
}

// configurationTimeout bounds a request for another node's configuration.
const configurationTimeout = 2 * time.Second

// FetchConfiguration requests another node's current configuration.
func (r *Reconfigurer) FetchConfiguration(from ring.Node) (*ring.Configuration, error) {
	ctx, cancel := context.WithTimeout(r.core.Context(), configurationTimeout)
	defer cancel()
	var body []byte
	if err := r.core.Mesh.Call(ctx, from, core.CallConfiguration, []byte{byte(r.core.Level)}, &body); err != nil {
		return nil, err
	}
	return ring.DecodeConfiguration(body)
}

// onConfiguration returns the current configuration to a node that is looking for a ring, unless that
// node's version is too old for the ring. The request is the highest level that the node supports.
func (r *Reconfigurer) onConfiguration(body mesh.Decoder) ([]byte, error) {
	st, err := r.core.RequireRing()
	if err != nil {
		return nil, err
	}
	request, err := body.Bytes()
	if err != nil {
		return nil, err
	}
	if len(request) == 0 {
		return nil, core.Refused(errors.New("the request names no level"))
	}
	conf := st.Placement.Configuration()
	if err := checkLevel(conf, int(request[0])); err != nil {
		return nil, core.Refused(err)
	}
	return conf.Encode(), nil
}
