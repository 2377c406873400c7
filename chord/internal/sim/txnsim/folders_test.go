package txnsim

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// TestFolders runs clients that list folders. To rerun a failed seed:
//
//	go test ./chord/internal/sim/txnsim -run TestFolders -seed N -seeds 1
func TestFolders(t *testing.T) {
	seeds := max(*seeds/5, 1)
	total := runSeeds(t, *seed, seeds, RunFolders, options)
	t.Logf("%d seeds: %+v", seeds, total)
	require.GreaterOrEqual(t, total.Lists, int(seeds))
}

// set and unset change keys at once.
func (e *port) set(keys ...string) {
	for _, key := range keys {
		e.w.change(e.n, key, register.Change{Kind: register.Put, Data: data(1)})
	}
}

func (e *port) unset(keys ...string) {
	for _, key := range keys {
		e.w.change(e.n, key, register.Change{Kind: register.Delete})
	}
}

// commitAfter lists two folders in a transaction, calls change, and commits a write.
func commitAfter(change func(e *port)) error {
	return script(nil, func(_ *run, e *port) error {
		e.set("t/a/1", "t/a/2", "t/a/3", "t/a/4", "t/a/5", "t/b/1")
		tx, err := e.n.c.Begin(e, false)
		if err != nil {
			return err
		}
		_, _, err = tx.List(e, txn.Query{Prefix: "t/", Separator: "/"})
		if err := errors.Join(err, tx.Put(e, "result", data(1), 0, 0)); err != nil {
			return err
		}
		change(e)
		_, err = tx.Commit(e)
		return err
	})
}

func TestFolderConflictsFollowNames(t *testing.T) {
	require.NoError(t, commitAfter(func(e *port) { e.set("t/a/1", "t/b/1", "t/b/2") }), "overwrites and a new key")
	require.NoError(t, commitAfter(func(e *port) { e.unset("t/a/1", "t/a/4", "t/a/5") }), "deletes")
	require.NoError(t, commitAfter(func(e *port) { e.set("t/b/01", "t/b/02", "t/b/03", "t/b/04") }), "new samples")
	require.Equal(t, txn.Conflict, txn.KindOf(commitAfter(func(e *port) { e.unset("t/b/1") })))
	require.Equal(t, txn.Conflict, txn.KindOf(commitAfter(func(e *port) { e.set("t/c/1") })))
	require.NoError(t, folderRecreated())
}

// folderRecreated empties a folder and fills it again. The validation cannot tell whether that overlapped it.
func folderRecreated() error {
	if err := commitAfter(func(e *port) { e.unset("t/b/1"); e.set("t/b/1") }); txn.KindOf(err) != txn.Conflict {
		return fmt.Errorf("a folder was empty during the transaction, but the commit returned %v", err)
	}
	return nil
}

// scanCounter counts the reads and scans of a transaction.
type scanCounter struct {
	*port
	reads, scans int
}

func (c *scanCounter) Read(key string) (register.Value, error) {
	c.reads++
	return c.port.Read(key)
}

func (c *scanCounter) Scan(q txn.Range) (txn.ScanResult, error) {
	c.scans++
	return c.port.Scan(q)
}

// TestWalkOfTree walks more folders than are validated in one piece.
func TestWalkOfTree(t *testing.T) {
	const folders = 1400
	withoutFaults(t, func(e *port) {
		for i := range 3 * folders {
			e.set(fmt.Sprintf("t/%04d/%d", i/3, i%3))
		}
		c := &scanCounter{port: e}
		tx, err := e.n.c.Begin(c, true)
		require.NoError(t, err)
		top, _, err := tx.List(c, txn.Query{Prefix: "t/", Separator: "/"})
		require.NoError(t, err)
		require.Len(t, top, folders)
		for i := range top {
			items, _, err := tx.List(c, txn.Query{Prefix: top[i].Name, Separator: "/"})
			require.NoError(t, err)
			require.Len(t, items, 3)
		}
		require.Less(t, c.scans, 40)
		_, err = tx.Commit(c)
		require.NoError(t, err)
	})
}

// oneOfManyHoldersEnds lists keys with so many holders that their sessions are scanned. One has ended.
func oneOfManyHoldersEnds() error {
	const holders = 40
	sessions := map[string]register.Session{}
	for i := range 2 * holders {
		sessions[fmt.Sprint(i)] = register.Session{Delete: true}
	}
	return script(sessions, func(r *run, e *port) error {
		for i := range holders {
			r.world.change(e.n, fmt.Sprint("k/", i), register.Change{Kind: register.Put, Data: data(1), Take: true, Holding: register.Holding{Session: fmt.Sprint(i), Holders: 1, Delete: true}})
		}
		r.world.change(e.n, register.SessionKey("7"), register.Change{Kind: register.End})
		res, err := listing.List(e.openRing, e.n.c, listing.Query{Prefix: "k/"})
		if err != nil || len(res.Items) != holders-1 || slices.Contains(res.Names(), "k/7") {
			return fmt.Errorf("the listing does not lack just the key of the ended session (error: %v)", err)
		}
		c := &scanCounter{port: e}
		tx, err := e.n.c.Begin(c, false)
		if err != nil {
			return err
		}
		_, _, err = tx.List(c, txn.Query{Prefix: "k/"})
		if err := errors.Join(err, tx.Put(c, "result", data(1), 0, 0)); err != nil {
			return err
		}
		r.world.change(e.n, register.SessionKey("8"), register.Change{Kind: register.End})
		if _, err = tx.Commit(c); txn.KindOf(err) != txn.Conflict || c.reads > holders/4 {
			return fmt.Errorf("a holder has ended, and the commit returned %v after %d reads", err, c.reads)
		}
		return nil
	})
}

func TestOneOfManyHoldersEnds(t *testing.T) { require.NoError(t, oneOfManyHoldersEnds()) }

// writeOverCachedTombstone lets a write to a deleted key reach one member before a listing is cached, and a
// second member afterward.
func writeOverCachedTombstone() error {
	return script(nil, func(r *run, e *port) error {
		r.copies = members
		e.set("k/1", "k/2", "k/3", "k/4")
		e.unset("k/1", "k/2", "k/3", "k/4")
		if err := e.Sleep(2 * maxLatency); err != nil {
			return err
		}
		write := func(member int, key string) {
			at := register.Ballot{Time: 1 << 52, Node: 1}
			r.members[member].take(key, register.Value{Live: true, Create: at.Time, Lineage: []register.Past{{Write: at, Op: at}}})
		}
		var res *backend.ListResult
		var kept *listing.Cache
		write(2, "k/2") // with three different checksums, all members take part
		for _, member := range []int{0, 0, 1} {
			write(member, "k/1")
			var err error
			if res, kept, err = listing.ListCached(e.openRing, e.n.c, listing.Query{Prefix: "k/"}, kept); err != nil {
				return err
			}
		}
		if len(res.Items) != 1 {
			return errors.New("a listing lacks a key that a quorum has accepted")
		}
		return nil
	})
}

func TestWriteOverCachedTombstone(t *testing.T) { require.NoError(t, writeOverCachedTombstone()) }
