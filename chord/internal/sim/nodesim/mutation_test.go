//go:build nodesim && mutation

package nodesim

import (
	"flag"
	"fmt"
	"os"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	cuts "github.com/chord-plugin/chord-plugin/chord/internal/protocol/cut"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restore"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/backup/increment"
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

var ruleSets = []*mutation.Rules{
	barrier.Rules, register.Rules, ring.Rules, fence.Rules, txn.Rules, session.Rules, vote.Rules, listing.Rules,
	feed.Rules, cuts.Rules, tombstone.Rules, transfer.Rules, reconfig.Rules, restart.Rules, restore.Rules, mirror.Rules,
	increment.Rules, reconfig.FloorRules,
}

func init() {
	flag.Func("rule", "disable this rule", func(name string) error {
		mutation.Break(name, ruleSets...)
		return nil
	})
	flag.BoolFunc("list-rules", "print the names of all rules, and exit", func(string) error {
		for _, set := range ruleSets {
			for _, name := range set.Names() {
				fmt.Println(name)
			}
		}
		os.Exit(0)
		return nil
	})
}
