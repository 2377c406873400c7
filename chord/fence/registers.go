package fence

import "github.com/chord-plugin/chord-plugin/chord/register"

// Reader reads registers linearizably. Every Ring is one.
type Reader interface {
	Read(key string) (register.Value, error)
}

// Load returns what the ring's registers say of the fence of a lock. The entry is empty if the lock
// has none.
func Load(r Reader, lock string) (register.FenceEntry, error) {
	e, _, err := load(r, lock)
	return e, err
}

// load is Load with the modify index of the lock's fence register. It reads the latest drop first,
// so that the entry never claims to have outlasted a drop that removed it.
func load(r Reader, lock string) (e register.FenceEntry, index uint64, err error) {
	drop, err := loadDrop(r)
	if err != nil {
		return e, 0, err
	}
	e, index, err = read(r, register.FenceKey(lock))
	e.Key = lock
	return drop.Apply(e), index, err
}

// store replaces what load found. An empty entry deletes the register.
func store(r Ring, e register.FenceEntry, index uint64) (uint64, error) {
	c := register.Change{Kind: register.Delete}
	if e.Drop = (register.FenceDrop{}); !e.Empty() {
		c = register.Change{Kind: register.Put, Data: register.AppendFenceEntry(nil, &e)}
	}
	return replace(r, register.FenceKey(e.Key), c, index)
}

// storedDrop is the content of the register of drops.
type storedDrop struct {
	register.FenceDrop
	// lock is the key that FenceDrop.Lock is the hash of, while the drop is under way.
	lock  string
	index uint64
}

func loadDrop(r Reader) (storedDrop, error) {
	e, index, err := read(r, register.DropKey)
	return storedDrop{e.Drop, e.Key, index}, err
}

// replace stores an entry without attempts in place of d.
func (d storedDrop) replace(r Ring, e register.FenceEntry) error {
	_, err := replace(r, register.DropKey, register.Change{Kind: register.Put, Data: register.AppendFenceEntry(nil, &e)}, d.index)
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

// replace makes a change if the register still has the modify index.
func replace(r Ring, key string, c register.Change, index uint64) (uint64, error) {
	c.If, c.Index = true, index
	res, err := r.Change(key, c)
	if err == nil && res.Outcome != register.Done {
		err = errAgain
	}
	return res.Index, err
}

// catchUp returns errAgain if a member knows of a later drop than d. The register is behind the
// members only when a forced removal has lost its last change, and is then repaired.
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
	return errAgain
}
