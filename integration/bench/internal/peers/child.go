package peers

import (
	"encoding/json"
	"fmt"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/raftkv"
)

// The role is the first argument of a child process.
const (
	roleRaft = "peers-raft"
	roleNode = "peers-node"
)

// runChild runs this process as a member of a system, until it is killed, if args start with one of the
// roles. It reports whether they did.
func runChild(args []string) (isChild bool, err error) {
	if len(args) < 2 {
		return false, nil
	}
	switch args[0] {
	case roleRaft:
		var cfg raftkv.Config
		if err := json.Unmarshal([]byte(args[1]), &cfg); err != nil {
			return true, fmt.Errorf("decode the configuration: %w", err)
		}
		return true, raftkv.Run(cfg)
	case roleNode:
		var cfg nodeConfig
		if err := json.Unmarshal([]byte(args[1]), &cfg); err != nil {
			return true, fmt.Errorf("decode the configuration: %w", err)
		}
		return true, runNode(cfg)
	}
	return etcd.RunChild(args)
}
