package core

// Damaged reports whether this member has a damaged table, and abstains for the keys that it cannot read.
func (c *Core) Damaged() bool { return c.Store != nil && c.Store.Damaged() }
