package chord

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// TestAgentsReachEachOther covers client nodes in particular, which have no connection to each other.
func TestAgentsReachEachOther(t *testing.T) {
	members, _ := startRing(t, 0, "a", "b", "c")
	agents := map[string]*Instance{"a": members[0], "b": members[1]}
	for _, name := range []string{"x", "y"} {
		agents[name] = startInstance(t, Config{Name: name, Role: RoleClient, Seeds: []string{members[0].Node().GossipAddr()}})
	}
	for name, agent := range agents {
		agent.AnswerStandbys(func(_ context.Context, read *extension.StandbyRead) *extension.StandbyReply {
			return &extension.StandbyReply{Found: true, Value: []byte(read.Key + " at " + name)}
		})
	}
	ask := func(from, to string) (*extension.StandbyReply, error) {
		return agents[from].AskAgent(within(t, testTimeout), to, &extension.StandbyRead{Key: "key"})
	}
	awaitAnswer := func(from, to string) {
		eventually(t, func() bool {
			reply, err := ask(from, to)
			return err == nil && string(reply.Value) == "key at "+to
		}, from+" reaches "+to)
	}
	for from := range agents {
		for to := range agents {
			awaitAnswer(from, to)
		}
	}
	_, err := ask("x", "c")
	require.ErrorContains(t, err, "serves no socket")
	_, err = ask("x", "nobody")
	require.ErrorContains(t, err, `no running node named "nobody"`)

	for _, member := range members[:2] { // The route has led through one of the three.
		require.NoError(t, member.Close())
		awaitAnswer("x", "y")
		awaitAnswer("y", "x")
	}
}
