package pgsocket

import (
	"context"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// With storage "cockroachdb", Vault reads the answer to every write unless it dies. So its writes need no receipt, and
// none is reverted. No Vault promises that, so a write that one does abandon ends the term.

// abandonedWrite is a reason for depose.
const abandonedWrite = `no known Vault abandons a write on storage "cockroachdb"; upgrade the agent if the server is newer`

func (c *conn) cockroachGet(ctx context.Context, a args) (result, error) {
	return c.getKey(ctx, a.text(0))
}

func (c *conn) cockroachPut(_ context.Context, a args) (result, error) {
	key, value := a.text(0), a[1]
	c.host.noteWrite(key)
	c.essential = hostkeys.IsEssential(key, false)
	err := c.writeWithoutReceipt(func(ctx context.Context) error { return c.host.store.Put(ctx, key, value, false) })
	c.term.delayFailure(c.wanted, key, err)
	return affected(insert, true), c.host.explainWrite(key, err)
}

func (c *conn) cockroachDelete(_ context.Context, a args) (result, error) {
	err := c.writeWithoutReceipt(func(ctx context.Context) error { return c.host.store.Delete(ctx, a.text(0), false) })
	return affected("DELETE", true), err
}

// writeWithoutReceipt makes a write, and ends the term if the driver gives up before its next request.
func (c *conn) writeWithoutReceipt(store func(context.Context) error) error {
	c.delivery.expectNoCancel(c.term)
	err := c.host.write(c.wanted, c.term, c.essential, func() error { return store(c.wanted) })
	if c.wanted.Err() == nil {
		return err
	}
	if holds(deposeAbandoned) {
		c.s.depose(c.term, abandonedWrite)
	}
	c.cancel() // All further writes would fail here, so the driver has to open another connection.
	return err
}

// cockroachList returns one row for each name, which is all that Vault keeps of the keys in a folder.
func (c *conn) cockroachList(ctx context.Context, a args) (result, error) {
	prefix := strings.TrimSuffix(a.text(0), "%")
	names, err := c.names(ctx, prefix, "", 0)
	// Vault compares each folder with all names before it, and sorts the result itself. So the folders go first.
	var folders, keys [][]byte
	for _, name := range names {
		if strings.HasSuffix(name, "/") {
			folders = append(folders, []byte(prefix+name))
		} else {
			keys = append(keys, []byte(prefix+name))
		}
	}
	return selected(append(folders, keys...)...), err
}

func (c *conn) cockroachUnlock(ctx context.Context, a args) (result, error) {
	for _, identity := range c.host.identitiesFor(a.text(0)) {
		c.host.unlock(ctx, identity)
	}
	return affected("DELETE", true), nil
}

// identitiesFor returns the identities with which the host holds a lock, or asks for it.
func (h *host) identitiesFor(key string) (identities []string) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	for identity, c := range h.claims {
		if c.key == key {
			identities = append(identities, identity)
		}
	}
	return identities
}
