package hostsim

import "sync"

// A cache holds the IDs that a server has read or written. OpenBao locks a key during a call. This cache instead
// discards a result if the key was dropped or written in the meantime, so that calls can overlap.
type cache struct {
	mu       sync.Mutex
	ids      map[string]int
	versions map[string]int
}

func newCache() *cache { return &cache{ids: map[string]int{}, versions: map[string]int{}} }

// get also returns the version to pass to fill or put.
func (c *cache) get(key string) (id, version int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id, ok = c.ids[key]
	return id, c.versions[key], ok
}

// fill stores the result of a read.
func (c *cache) fill(key string, id, version int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.versions[key] == version {
		c.ids[key] = id
	}
}

// put stores the result of a write.
func (c *cache) put(key string, id, version int) {
	c.drop(key)
	c.fill(key, id, version+1)
}

func (c *cache) drop(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.ids, key)
	c.versions[key]++
}

// stale returns a key whose entry differs from want, or "".
func (c *cache) stale(want map[string]int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, id := range c.ids {
		if id != want[key] {
			return key
		}
	}
	return ""
}
