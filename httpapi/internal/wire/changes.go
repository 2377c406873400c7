package wire

import "github.com/chord-plugin/chord-plugin/backend"

// Changes is a backend.ChangesResult in JSON, the response of /v1/chord/changes.
type Changes struct {
	Keys   []string
	Cursor backend.Cursor
	More   bool
}
