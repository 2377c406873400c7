package salvage

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

// run returns the snapshot's entries and the doubts, and checks that the directories are unchanged.
func run(t *testing.T, dirs ...string) (entries map[string]string, doubts string) {
	t.Helper()
	files := func() (all []string) {
		for _, dir := range dirs {
			require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
				all = append(all, fmt.Sprint(path, info.Size(), info.Mode(), info.ModTime()))
				return err
			}))
		}
		return all
	}
	before, out, entries := files(), &bytes.Buffer{}, map[string]string{}
	require.NoError(t, Write(t.Context(), out, dirs, "test", func(f Finding) {
		if t.Log(f); f.Doubt {
			doubts += f.Subject + ": " + f.Problem + "\n"
		}
	}))
	require.Equal(t, before, files())
	_, err := snapfile.Read(out, nil, func(e *jsonl.Entry) error {
		if e.Record {
			e.Key = ringkeys.AccessPrefix + e.Key
		}
		entries[e.Key] = string(e.Value)
		return nil
	})
	require.NoError(t, err)
	return entries, doubts
}

func unpack(t *testing.T, rel golden.Release) (a, b, c string) {
	dir := t.TempDir()
	require.NoError(t, rel.Unpack(dir))
	return dir + "/a", dir + "/b", dir + "/c"
}

// damage applies change to the largest file of the database that matches. A nil result removes the file.
func damage(t *testing.T, dir, pattern string, change func([]byte) []byte) {
	paths, _ := filepath.Glob(dir + "/db/" + pattern)
	var largest string
	var content []byte
	for _, path := range paths {
		if b, _ := os.ReadFile(path); len(b) >= len(content) {
			largest, content = path, b
		}
	}
	require.NoError(t, os.Remove(largest))
	if content = change(content); content != nil {
		require.NoError(t, os.WriteFile(largest, content, 0o600))
	}
}

func flip(percent int) func([]byte) []byte {
	return func(b []byte) []byte { b[len(b)*percent/100] ^= 1; return b }
}

func remove([]byte) []byte { return nil }

func TestReleasedDirectories(t *testing.T) {
	for _, rel := range golden.All {
		t.Run(rel.Version, func(t *testing.T) {
			a, b, c := unpack(t, rel)
			check := func(dirs ...string) string {
				got, doubts := run(t, dirs...)
				for key, value := range map[string]string{"plain/50": "value 50", "overwritten": "version 9", "lock": "the holder", "fenced": "under the fence"} {
					require.Equal(t, value, got[key])
				}
				require.NotContains(t, got, "deleted/1")
				for i := range 50 {
					require.Equal(t, got[fmt.Sprintf("together/%d/1", i/10+1)], got[fmt.Sprintf("together/%d/%d", i/10+1, i%10+1)])
				}
				return doubts
			}
			require.Empty(t, check(a, b, c))
			require.NotContains(t, check(a, c), "quorum")
			damage(t, a, "*.log", flip(30))
			damage(t, b, "*.log", flip(60))
			require.Contains(t, check(a, b, c), "no quorum of intact copies without a, b")
		})
	}
}

func TestDirectoriesThatDoNotBelongTogether(t *testing.T) {
	a, _, _ := unpack(t, golden.All[2])
	other, _, _ := unpack(t, golden.All[1])
	for want, dir := range map[string]string{"of one ring": other, "same state of one member": a, "no subdirectory db": t.TempDir()} {
		require.ErrorContains(t, Write(t.Context(), io.Discard, []string{a, dir}, "", func(Finding) {}), want)
	}
}

// build returns the directories of a ring of three, after fill has written to each store.
func build(t *testing.T, fill func(i int, s *store.Store, conf *ring.Configuration, ids []ring.ID)) (dirs []string) {
	conf := &ring.Configuration{RingID: ring.RingID(strings.Repeat("0", 32)), Epoch: 1, Level: ring.Level, New: ring.Side{Replicas: 3}}
	var stores []*store.Store
	var ids []ring.ID
	for i, name := range []string{"a", "b", "c"} {
		dirs = append(dirs, t.TempDir())
		s, err := store.Open(store.Options{Dir: dirs[i], Shards: 1})
		require.NoError(t, err)
		stores, ids = append(stores, s), append(ids, ring.NodeID(s.Identity().Node))
		conf.New.Members = append(conf.New.Members, ring.Member{ID: ids[i], Name: name, Tokens: 8})
	}
	conf.Sort()
	for i, s := range stores {
		require.NoError(t, s.Install(conf))
		fill(i, s, conf, ids)
		require.NoError(t, s.Close())
	}
	return dirs
}

func cell(time uint64, data string) *register.Cell {
	b := register.Ballot{Time: time, Node: 1}
	return &register.Cell{Accepted: b, Value: register.Value{Live: true, Data: []byte(data), Create: 1, Lineage: []register.Past{{Write: b, Op: register.Ballot{Time: time - 1, Node: 1}}}}}
}

// put leaves errors to Store.Close.
func put(s *store.Store, key string, c *register.Cell) {
	s.Commit(0, []register.Write{{Seq: 1, Key: key, Cell: *c}}, func(uint64, error) {})
}

func TestDamagedFiles(t *testing.T) {
	want := map[string]string{ringkeys.AccessPrefix + "policy/p": "rules"}
	for i := range 1000 {
		want[fmt.Sprintf("k%04d", i)] = fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i)))
	}
	dirs := build(t, func(_ int, s *store.Store, _ *ring.Configuration, _ []ring.ID) {
		for key, value := range want {
			put(s, key, cell(10, value))
		}
	})
	check := func() string {
		got, doubts := run(t, dirs...)
		require.Equal(t, want, got)
		return doubts
	}
	for i, dir := range dirs {
		damage(t, dir, "*.sst", flip(15+30*i))
	}
	require.Empty(t, check(), "every key has two intact copies")
	damage(t, dirs[0], "*.sst", remove)
	require.Regexp(t, `^all keys after "k.*" up to "k.*": no quorum of intact copies without a, b`, check())
	damage(t, dirs[1], "MANIFEST-*", remove)
	damage(t, dirs[2], "MANIFEST-*", flip(70))
	damage(t, dirs[2], "*.log", remove)
	require.Contains(t, check(), "without a, b, c")
}

func TestWritesInFlight(t *testing.T) {
	dirs := build(t, func(i int, s *store.Store, conf *ring.Configuration, ids []ring.ID) {
		for n, key := range []string{"minority", "majority", "unanimous", "applied"} {
			c := cell(uint64(20+n), "new")
			if put(s, key, cell(10, "old")); i <= n%3 {
				m := &vote.Message{Kind: vote.MsgVote, Epoch: 1, Ballot: c.Accepted, Bundle: &vote.Bundle{Members: conf.Nodes(), Claims: []register.Claim{{Key: key, Value: &c.Value}}}}
				s.CommitVote(nil, c.Accepted, vote.AppendMessage(nil, m), func(error) {})
			} else if key == "applied" && i == 1 {
				put(s, key, c)
			}
		}
		for _, state := range []register.State{register.Pending, register.Committed} {
			id, c := register.TxnID{Start: register.Ballot{Time: uint64(state), Node: 1}}, cell(10, "old")
			c.Value.Hidden, c.Value.Shown = true, 5
			c.Value.Intent = &register.Intent{Txn: id, Stamp: 10, New: register.Content{Live: true, Data: []byte("new")}}
			put(s, state.String(), c)
			put(s, id.Key(), cell(10, string(register.AppendStatus(nil, &register.Status{State: state}))))
		}
		seal := register.Attempt{Token: 9, Number: 1}
		require.NoError(t, s.SaveFences([]register.FenceEntry{{Key: "lock", Try: seal, Sealed: seal, By: []ring.Node{min(ids[1].Node(), ids[2].Node()), max(ids[1].Node(), ids[2].Node())}}}))
		if put(s, "fenced", cell(10, "old")); i == 0 {
			c := cell(20, "new")
			c.Value.Tags, c.Value.Undo = []register.Tag{{Fence: register.Fence{Key: "lock", Token: 5}}}, cell(10, "old")
			put(s, "fenced", c)
		}
	})
	got, doubts := run(t, dirs...)
	require.Empty(t, doubts)
	require.Equal(t, map[string]string{"minority": "old", "majority": "new", "unanimous": "new", "applied": "new", "pending": "old", "committed": "new", "fenced": "old"}, got)
	got, doubts = run(t, dirs[0])
	require.Equal(t, "new", got["unanimous"])
	for _, want := range []string{`"unanimous": the outcome`, `"pending": the outcome`, `"fenced": its last write`} {
		require.Contains(t, doubts, want)
	}
}

// Each member has its own part of a vote with a scope, and one that has closed its vote has only a receipt.
func TestVotesWithAScope(t *testing.T) {
	dirs := build(t, func(i int, s *store.Store, conf *ring.Configuration, _ []ring.ID) {
		for n, name := range []string{"open", "committed", "refused"} {
			c := cell(uint64(20+n), "new")
			b := &vote.Bundle{Members: conf.Nodes(), Scope: &vote.Scope{Layout: 1, Groups: []uint64{3, 6}}}
			m := &vote.Message{Kind: vote.MsgVote, Epoch: 1, Ballot: c.Accepted, Bundle: b}
			switch {
			case i < 2:
				b.Claims = []register.Claim{{Key: name, Value: &c.Value}}
			case name == "committed":
				m.Kind = vote.MsgReceipt
			case name == "refused":
				continue
			}
			s.CommitVote(nil, c.Accepted, vote.AppendMessage(nil, m), func(error) {})
		}
	})
	got, doubts := run(t, dirs...)
	require.Empty(t, doubts)
	require.Equal(t, map[string]string{"open": "new", "committed": "new"}, got)
}

func TestOldCopyAndUnfinishedRestore(t *testing.T) {
	dirs := build(t, func(i int, s *store.Store, conf *ring.Configuration, ids []ring.ID) {
		switch i {
		case 0:
			put(s, "deleted", cell(10, "old"))
		case 1:
			s.SetPeer(ids[0], store.PeerState{Boot: 2})
		case 2:
			require.NoError(t, s.Install(conf.Restore("a restore")))
		}
	})
	got, doubts := run(t, dirs...)
	require.Empty(t, got)
	require.Contains(t, doubts, "a restore had not finished")
	_, doubts = run(t, dirs[:2]...)
	require.Regexp(t, `without a, c.*\nkey "deleted": .* may have been deleted`, doubts)
}

func TestNewerTablesHideOlderOnes(t *testing.T) {
	dirs := build(t, func(_ int, s *store.Store, _ *ring.Configuration, _ []ring.ID) {
		for _, key := range []string{"changed", "dropped", "kept"} {
			put(s, key, cell(10, "old"))
		}
	})
	for _, dir := range dirs[:2] {
		s, err := store.Open(store.Options{Dir: dir})
		require.NoError(t, err)
		put(s, "changed", cell(register.MaxTime, "new")) // no member starts with such a date
		s.Commit(0, []register.Write{{Seq: 2, Key: "dropped", Drop: true}}, func(uint64, error) {})
		require.NoError(t, s.Close())
	}
	got, doubts := run(t, dirs...)
	require.Equal(t, map[string]string{"changed": "new", "kept": "old"}, got)
	require.Contains(t, doubts, `"dropped": it is left out`)
}

func TestACLsStayEnabledWithoutTheirRecords(t *testing.T) {
	dirs := build(t, func(_ int, s *store.Store, conf *ring.Configuration, _ []ring.ID) {
		next := *conf
		next.Epoch, next.ACLs = 2, true
		require.NoError(t, s.Install(&next))
		put(s, "k", cell(10, "v"))
	})
	got, _ := run(t, dirs...)
	require.Equal(t, map[string]string{"k": "v", ringkeys.AccessPrefix + ringkeys.ACLState: "{}"}, got)
}
