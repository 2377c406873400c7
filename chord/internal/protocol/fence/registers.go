package fence

import "github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"

// Reader provides linearizable reads of registers. Every Ring is a Reader.
type Reader interface {
	Read(key string) (register.Value, error)
}

// Load reads the fence of a lock from the ring's registers. The entry is empty if the lock has no fence.
func Load(r Reader, lock string) (register.FenceEntry, error) {
	e, _, err := load(r, lock)
	return e, err
}

// load is like Load, but also returns the modify index of the lock's fence register. It reads the latest
// drop first, so that the entry never appears to have survived a drop that removed it.
func load(r Reader, lock string) (e register.FenceEntry, index uint64, err error) {
	drop, err := loadDrop(r)
	if err != nil {
		return e, 0, err
	}
	e, index, err = read(r, register.FenceKey(lock))
	e.Key = lock
	return drop.Apply(e), index, err
}

// store replaces the entry that load returned with the given index. An empty entry deletes the register.
func store(r Ring, e register.FenceEntry, index uint64) (uint64, error) {
	c := register.Change{Kind: register.Delete}
	if e.Drop = (register.FenceDrop{}); !e.Empty() {
		c = register.Change{Kind: register.Put, Data: register.AppendFenceEntry(nil, &e)}
	}
	return compareAndSet(r, register.FenceKey(e.Key), c, index)
}

// storedDrop is the content of the drop register.
type storedDrop struct {
	register.FenceDrop
	// lock is the key whose hash is FenceDrop.Lock. It is valid while the drop is in progress.
	lock  string
	index uint64
}

func loadDrop(r Reader) (storedDrop, error) {
	e, index, err := read(r, register.DropKey)
	return storedDrop{e.Drop, e.Key, index}, err
}

// replace stores an entry without attempts in place of d.
func (d storedDrop) replace(r Ring, e register.FenceEntry) error {
	_, err := compareAndSet(r, register.DropKey, register.Change{Kind: register.Put, Data: register.AppendFenceEntry(nil, &e)}, d.index)
	return err
}

func read(r Reader, key string) (e register.FenceEntry, index uint64, err error) {
	v, err := r.Read(key)
	if err != nil || !v.Live {
		return e, 0, err
	}
	e, err = register.DecodeFenceEntry(v.Data)
	return e, v.Index(), err
}

// compareAndSet applies c if the register still has the given modify index.
func compareAndSet(r Ring, key string, c register.Change, index uint64) (uint64, error) {
	c.If, c.Index = true, index
	res, err := r.Change(key, c)
	if err == nil && res.Outcome != register.Done {
		err = errRetry
	}
	return res.Index, err
}

// catchUp returns errRetry if a member knows of a later drop than d. The register can be behind the members
// only if a forced removal has lost its last change, in which case catchUp repairs it.
func catchUp(r Ring, d register.FenceDrop, knows []register.FenceEntry) error {
	latest := d
	for i := range knows {
		if knows[i].Drop.Step > latest.Step {
			latest = knows[i].Drop
		}
	}
	if latest == d {
		return nil
	}
	stored, err := loadDrop(r)
	if err == nil && stored.Step < latest.Step {
		err = stored.replace(r, latest.Entry())
	}
	if err != nil {
		return err
	}
	return errRetry
}
