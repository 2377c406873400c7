package snapfile

import (
	"compress/gzip"
	"errors"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// chainPrefix is the Info.Prefix of every file with a Chain. Earlier versions would ignore that field, but they refuse
// to restore a file with a prefix, and quote it.
const chainPrefix = "\x00this needs chord-plugin 0.6.0"

// ErrIncrement is the error for an increment that was given in place of a snapshot.
var ErrIncrement = errors.New("this is an increment, which holds only some changes; name its directory instead, and add -at")

// Chain describes a file that is no ordinary snapshot: an increment, or an update of a standby ring.
type Chain struct {
	// Increment is the name under which an increment was saved, and BaseTime the Info.Time of its snapshot.
	Increment string    `json:",omitempty"`
	BaseTime  time.Time `json:",omitzero"`
	// From and Hold are as in ringadmin.RestoreOptions.
	From string `json:",omitempty"`
	Hold string `json:",omitempty"`
	// AllRecords is set if a file with From or Hold has the records of its point, so that a lack of them means that its
	// ring had no ACLs. Version 0.7.0 leaves them out of the updates of a standby ring.
	AllRecords bool `json:",omitempty"`
}

// HoldsChanges reports whether the entries apply to an earlier state, and so may delete keys.
func (i *Info) HoldsChanges() bool { return i.Chain.Increment != "" || i.Chain.From != "" }

// IsPartial reports whether the keys were restricted to Prefix.
func (i *Info) IsPartial() bool { return i.Prefix != "" && i.Prefix != chainPrefix }

// WriteEntries writes a file, and adds its counts to info. It calls each twice.
func WriteEntries(w io.Writer, info *Info, records []*jsonl.Entry, each func(take func(*jsonl.Entry) error) error) error {
	if info.Chain != (Chain{}) {
		info.Prefix = chainPrefix
	}
	compression := gzip.BestSpeed // A merged file lasts only until it is restored.
	if info.Chain.Increment != "" {
		compression = lastingCompression
	}
	return write(w, compression, info, records, func(_ bool, take func(*jsonl.Entry, int) error) error {
		return each(func(e *jsonl.Entry) error { return take(e, len(e.Value)) })
	})
}
