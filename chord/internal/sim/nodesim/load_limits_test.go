//go:build nodesim

package nodesim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// oddKey returns a key that sorts next to a separator or at an end of the folder, needs escaping, or is long. Long keys
// differ only in their last byte.
func (f *ownFolder) oddKey() string {
	if oneIn(4) {
		length := pick(128, 257, 257, backend.DefaultMaxKeySize)
		return f.prefix + strings.Repeat("k", length-len(f.prefix)-1) + pick("a", "b")
	}
	return f.prefix + pick("", " ", "/", "a", "a/", "a//b", "a/b", "a.", "a0", "A", "../a", "%2F?#", "é/日本", "\U0010FFFF", "core/lock")
}

// useLimit writes a change at a documented limit, or just beyond what a vote can carry. It then deletes it, because
// each later copy and listing would have to pay for it.
func (c *callers) useLimit() {
	time.Sleep(rand.N(stormTime / 2))
	f, change := newOwnFolder(c), contents{}
	for i, size := range extremeSizes() {
		change[fmt.Sprint(f.prefix, i)] = bytes.Repeat(fmt.Appendf(nil, "%7d", c.unique()), size/7+1)[:size]
	}
	if !f.write(change) {
		return
	}
	f.read(pick("list", "tree", "pages", "snapshot"))
	for key := range change {
		change[key] = nil
	}
	f.write(change)
}

// extremeSizes returns the sizes of the values of one transaction.
func extremeSizes() []int {
	switch pick("keys", "keys", "bytes", "bytes", "value") {
	case "keys":
		return slices.Repeat([]int{7}, register.MaxBatchKeys+pick(0, 1))
	case "bytes": // A vote also counts the keys and some overhead.
		return []int{register.MaxBatchData / 2, register.MaxBatchData/2 + pick(-1024, 1)}
	}
	return []int{pick(64<<10+1, 512<<10, backend.DefaultMaxValueSize)}
}
