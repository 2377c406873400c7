//go:build mutation

package ringsim

import (
	"github.com/chord-plugin/chord-plugin/chord/fence"
	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/chord/txn"
	"github.com/chord-plugin/chord-plugin/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/internal/protocol/mutation"
	"github.com/chord-plugin/chord-plugin/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/internal/protocol/restore"
	"github.com/chord-plugin/chord-plugin/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/internal/protocol/vote"
)

// rules names the rules that the simulated nodes implement themselves.
var rules = mutation.New(
	"nojoint", "nofence", "volatilefence", "unfencedjoiner",
	"scanovervotes", "changesovervotes", "fenceovervotes", "serveovervotes", "copyovervotes", "cutovervotes",
	"volatilelog", "unloggedcopies",
)

// breakRule disables the named rule on every node in this process; "" enables all rules again. This
// simulation detects only some of the transaction rules; internal/sim/txnsim covers the rest.
func breakRule(name string) {
	mutation.Break(name, ring.Rules, register.Rules, fence.Rules, txn.Rules, tombstone.Rules, transfer.Rules, reconfig.Rules, restart.Rules, restore.Rules, listing.Rules, cut.Rules, vote.Rules, feed.Rules, rules)
}

func holds(r rule) bool { return rules.Holds(int(r)) }
