//go:build chordpluginonly

package vault

// This build has no embedded mode.
func init() { delete(kinds, "ring in process") }
