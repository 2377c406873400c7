package ringdir

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/backup"
)

const (
	// maxMachines is the limit on an agent's seeds, which list all machines.
	maxMachines = 64
	// localKeep and bucketKeep are the usual numbers of hourly snapshots. The latter outlasts a long weekend.
	localKeep, bucketKeep = 24, 96
)

// A Request is what init was given. An empty field leaves the ring as it is.
type Request struct {
	Name, Host, Bucket string
	BucketEnv          []Variable
	NAT                *bool
	// Keep and KeepDays change the ring's Retention.
	Keep, KeepDays *int
	// Machines are added unless the ring has them. Before that, the machines that Drop names are taken out.
	Machines []Machine
	Drop     []string
	// Renew replaces all certificates.
	Renew bool
	// RotateBackupKey makes the ring encrypt to a new key.
	RotateBackupKey bool
	// AllowRollback accepts that a file of the directory is missing or older than at the last run.
	AllowRollback bool
	// Recover, if not nil, has the ring of a directory that was lost.
	Recover *Installed
}

// newRing returns a ring without machines.
func newRing(req Request) *Ring {
	id := uuid.NewV4().String()
	return &Ring{Format: firstFormat, ID: id, Name: cmp.Or(req.Name, cmp.Or(req.Host, "ring")+"-"+id[:6])}
}

// apply changes the ring as requested, and notes what that does to its machines.
func (res *Result) apply(req Request) (err error) {
	r := res.Ring
	if req.Name != "" && req.Name != r.Name {
		return fmt.Errorf("this directory belongs to the ring %q; give another ring a directory of its own", r.Name)
	}
	getsBucket := r.Bucket == "" && req.Bucket != ""
	r.Host, r.Bucket = cmp.Or(req.Host, r.Host), cmp.Or(req.Bucket, r.Bucket)
	if getsBucket || req.Keep != nil || req.KeepDays != nil {
		r.setRetention(req, getsBucket)
	}
	if req.BucketEnv != nil && r.Bucket == "" {
		return errors.New("-bucket-env needs -bucket")
	}
	r.NAT = *cmp.Or(req.NAT, &r.NAT)
	before := len(r.Machines)
	res.Dropped, err = r.drop(req.Drop)
	if err != nil {
		return err
	}
	res.Added, res.Moved = r.add(req.Machines)

	// The servers of a second cluster would become standbys of the first.
	namesOldMachine := len(res.Added) < len(req.Machines) || len(res.Dropped) > 0
	if !namesOldMachine && 0 < before && before <= len(res.Added) {
		return fmt.Errorf("this directory belongs to the ring %q, which has none of these machines. "+
			"Give a new ring a directory of its own. To add the machines to this one, also list %s", r.Name, r.Machines[0].Address)
	}
	res.noteUnlisted(req.Machines, before)
	return r.check()
}

// noteUnlisted warns if a request looks like the whole list of machines, with one of them corrected.
func (res *Result) noteUnlisted(listed []Machine, before int) {
	if len(res.Added) == 0 || len(res.Added) == len(listed) || len(listed) != before {
		return
	}
	for _, m := range res.Ring.Machines {
		if !slices.ContainsFunc(listed, func(other Machine) bool { return other.Address == m.Address }) {
			res.warn("%s is not among the machines that you have listed, but stays in the ring. "+
				"If it was a typo, run: chord-plugin init -drop %[1]s", m.Name)
		}
	}
}

// setRetention applies what was requested, and the defaults for the rest. A new bucket never shortens the history.
func (r *Ring) setRetention(req Request, getsBucket bool) {
	usual := Retention{Keep: localKeep}
	if r.Bucket != "" {
		usual = Retention{Keep: bucketKeep, KeepDays: agent.BucketKeepDays}
	}
	h := *cmp.Or(r.Retention, &usual)
	if getsBucket {
		h = Retention{Keep: max(h.Keep, usual.Keep), KeepDays: max(h.KeepDays, usual.KeepDays)}
	}
	r.Retention = &Retention{Keep: *cmp.Or(req.Keep, &h.Keep), KeepDays: *cmp.Or(req.KeepDays, &h.KeepDays)}
}

// drop takes machines out by their names or addresses.
func (r *Ring) drop(names []string) (dropped []Machine, _ error) {
	for _, name := range names {
		matches := func(m Machine) bool { return m.is(name) }
		i := slices.IndexFunc(r.Machines, matches)
		if i < 0 && slices.ContainsFunc(r.Former, matches) {
			continue
		}
		if i < 0 {
			return nil, fmt.Errorf("-drop: the ring has no machine %q; run chord-plugin init to list its machines", name)
		}
		dropped = append(dropped, r.Machines[i])
		r.Former = append(r.Former, r.Machines[i])
		r.Machines = slices.Delete(r.Machines, i, i+1)
	}
	return dropped, nil
}

// add adds the machines that the ring lacks, and gives the others any zones and new addresses that are given.
func (r *Ring) add(machines []Machine) (added, moved []Machine) {
	for _, m := range machines {
		i := slices.IndexFunc(r.Machines, func(old Machine) bool {
			return old.Name == m.Name || m.Name == "" && old.Address == m.Address
		})
		if i < 0 {
			added = append(added, m.named())
			continue
		}
		old := &r.Machines[i]
		old.Zone = cmp.Or(m.Zone, old.Zone)
		if old.Address != m.Address {
			old.Address = m.Address
			moved = append(moved, *old)
		}
	}
	r.Machines = append(r.Machines, added...)
	return added, moved
}

// check returns an error if a machine's agent would refuse its settings, or could not become a member.
func (r *Ring) check() error {
	if _, known := bundle.Hosts[r.Host]; !known && r.Host != "" {
		return fmt.Errorf("-for: invalid value %q; expected vault or openbao, or leave it out for a ring without a server", r.Host)
	}
	if r.ID == "" {
		return errors.New("the ring has no ID")
	}
	if err := agent.CheckValue("ring_name", r.Name); err != nil {
		return err
	}
	if err := r.checkBucket(); err != nil {
		return err
	}
	if err := r.Retention.check(); err != nil {
		return err
	}
	if len(r.Machines) == 0 || len(r.Machines) > maxMachines {
		return fmt.Errorf("a ring needs 1 to %d machines; give their addresses, as in: "+
			"chord-plugin init -for vault 10.0.0.1 10.0.0.2 10.0.0.3", maxMachines)
	}
	for i, m := range r.Machines {
		if err := m.check(); err != nil {
			return fmt.Errorf("machine %q: %w", m.Name, err)
		}
		for _, other := range r.Machines[:i] {
			if err := checkPair(other, m); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Ring) checkBucket() error {
	if r.Bucket == "" {
		return nil
	}
	if !backup.IsURL(r.Bucket) {
		return errors.New("-bucket: expected s3://BUCKET/PATH")
	}
	return agent.CheckValue("snapshot_dir", r.Bucket)
}

// check accepts nil.
func (h *Retention) check() error {
	if h == nil {
		return nil
	}
	return errors.Join(agent.CheckValue("snapshot_keep", strconv.Itoa(h.Keep)), agent.CheckValue("snapshot_keep_days", strconv.Itoa(h.KeepDays)))
}

func checkPair(a, b Machine) error {
	switch {
	case a.is(b.Name) || a.is(b.Address) || b.is(a.Name):
		return fmt.Errorf("%s=%s and %s=%s have the same name or address. List each machine once; "+
			"to replace one that the ring already has, add -drop %s", a.Name, a.Address, b.Name, b.Address, a.Name)
	case (a.Zone == "") != (b.Zone == ""):
		return fmt.Errorf("only one of %s and %s has a zone; give one to all machines, as in ADDRESS@ZONE, or to none", a.Name, b.Name)
	case a.Zone != b.Zone && strings.EqualFold(a.Zone, b.Zone):
		return fmt.Errorf("the zones %q and %q differ only in case; spell each zone in one way", a.Zone, b.Zone)
	}
	return nil
}
