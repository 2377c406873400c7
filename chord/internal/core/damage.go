package core

import "strings"

// Damaged reports whether this member has a damaged table, and abstains for the keys that it cannot read.
func (c *Core) Damaged() bool { return c.Store != nil && c.Store.Damaged() }

// DamageNote returns a clause for an error that names the damaged owners of a key, or "" if there are none.
// An empty key stands for all keys.
func (c *Core) DamageNote(key string) string {
	st := c.State()
	if st == nil {
		return ""
	}
	var names []string
	for _, m := range st.Placement.Configuration().All() {
		if c.Peers.Condition(m.ID.Node()) == Damaged && (key == "" || st.Placement.Owns(m.ID, key)) {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return ", and there is damaged data at " + strings.Join(names, ", ")
}
