package hosting

import (
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

// A trimStep is one of the two puts with which Vault trims a transit key. The key is damaged if only one of them stays.
type trimStep int

const (
	noTrim trimStep = iota
	// trimsArchive comes first, and removes the oldest versions.
	trimsArchive
	// trimsPolicy records the version with which the archive now begins.
	trimsPolicy
)

// trims follows the trims of one term.
type trims struct {
	// unfinished is the set of policies whose archive has been trimmed since they were last written.
	unfinished sync.Map
}

// advance returns the step that a stored write is. Call it before the host gets the answer. before may be nil.
func (t *trims) advance(ops []backend.TxnOp, before *mirror.View) trimStep {
	if before == nil || len(ops) != 1 || ops[0].Verb == backend.VerbDelete {
		return noTrim
	}
	put := ops[0]
	if _, ok := t.unfinished.LoadAndDelete(put.Key); ok {
		return trimsPolicy
	}
	policy, ok := hostkeys.PolicyOfArchive(put.Key)
	if !ok {
		return noTrim
	}
	if old, err := before.Get(put.Key); err == nil && (old == nil || len(put.Value) >= len(old.Value)) {
		return noTrim
	}
	if e, err := before.Get(policy); err == nil && e == nil {
		return noTrim // a secret with the same name
	}
	t.unfinished.Store(policy, nil)
	return trimsArchive
}
