package feed

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// votingMember has a log of keys, and an open vote that appends the key "a/voted" when it is closed.
type votingMember struct {
	Member
	keys     []string
	barriers int
}

func (m *votingMember) RequireEpoch(uint64) error { return nil }
func (m *votingMember) LogOrigin() Position       { return Position{} }
func (m *votingMember) LogEnd() Position          { return Position{Log: 1, Number: uint64(len(m.keys))} }

func (m *votingMember) AwaitVotes(uint64, string) error {
	m.barriers++
	m.keys = append(m.keys, "a/voted")
	return nil
}

func (m *votingMember) ReadLog(after Position, match func(string) bool, limit int) (entries []Entry, next Position, more bool, err error) {
	for next = after; next != m.LogEnd() && len(entries) < limit; {
		key := m.keys[next.Number]
		if next.Number++; match(key) {
			entries = append(entries, Entry{At: next, Key: key})
		}
	}
	return entries, next, next != m.LogEnd(), nil
}

func TestOnlyTheLastPageWaitsForVotes(t *testing.T) {
	for name, c := range map[string]struct {
		log, want []string
		barriers  int
	}{
		"more than a page":              {[]string{"a/1", "a/2", "a/3"}, []string{"a/1", "a/2"}, 0},
		"less than a page":              {[]string{"a/1"}, []string{"a/1", "a/voted"}, 1},
		"less than a page in the scope": {[]string{"b/1", "a/1", "b/2"}, []string{"a/1", "a/voted"}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			m := &votingMember{keys: c.log}
			reply, err := AnswerLog(m, &LogRequest{Scope: Scope{Prefix: "a/"}, After: Position{Log: 1}, Limit: 2})
			require.NoError(t, err)
			var keys []string
			for _, e := range reply.Entries {
				keys = append(keys, e.Key)
			}
			require.Equal(t, c.want, keys)
			require.Equal(t, c.barriers, m.barriers)
			require.Equal(t, c.barriers == 0, reply.More)
		})
	}
}
