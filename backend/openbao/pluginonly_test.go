//go:build chordpluginonly

package openbao

// This build has no embedded mode.
func init() { delete(kinds, "ring in process") }
