package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// One Raft directory cannot show that it is complete: depending on the order in which the servers were stopped, it may lack
// any number of acknowledged writes. The server that has acknowledged a write has applied it, so the directory with the
// highest applied index has all of them.
//
// A move therefore runs for all servers at once. Each import opens its directory, which keeps that server from starting, and
// announces it in the ring. Once all are there, none can have become outdated, and only the newest is imported.

const (
	// moveWait is how long an import waits for further servers. One that was forgotten must not block the way back for good.
	moveWait = 10 * time.Minute
	// resultWait is how long the result stays in the ring for the other imports to read.
	resultWait = 5 * time.Second
	movePoll   = 100 * time.Millisecond
)

// A Move is the result of a move from Raft storage.
type Move struct {
	// Servers are those that have been compared. The ring equals the last.
	Servers []RaftServer `json:"servers"`
	// Keys and SHA256 are as in its ImportReport.
	Keys   int    `json:"keys"`
	SHA256 string `json:"sha256"`
}

// Newest returns the server with the highest index.
func (v *Move) Newest() RaftServer { return v.Servers[len(v.Servers)-1] }

// Absent returns the number of servers that have not been compared.
// A directory that was left behind by a former server stands in for none of them.
func (v *Move) Absent() int {
	peers := v.Newest().Peers
	absent := len(peers)
	for _, s := range v.Servers {
		if slices.Equal(s.Peers, peers) && (s.ID == "" || slices.Contains(peers, s.ID)) {
			absent--
		}
	}
	return max(absent, 0)
}

// move runs an import of VaultRaft.
func (m *Import) move(ctx context.Context, f format) (*ImportReport, error) {
	report := &ImportReport{Format: m.Format, Path: m.Path, DryRun: m.DryRun}
	dir, err := openRaftDir(m.Path)
	if err != nil {
		return report, err
	}
	defer dir.close()
	server, err := dir.describe()
	if err != nil {
		return report, err
	}
	if m.DryRun || m.Ahead {
		report, err = m.runAll(ctx, f)
	} else {
		report, err = m.moveWithOthers(ctx, f, server)
	}
	report.Server = &server
	return report, err
}

func (m *Import) moveWithOthers(ctx context.Context, f format, own RaftServer) (*ImportReport, error) {
	report := &ImportReport{Format: m.Format, Path: m.Path}
	voters := len(own.Peers) - own.NonVoters // Any missing server may be one of them.
	if m.Missing > 0 && 2*m.Missing >= voters && !m.AcceptMinority {
		return report, fmt.Errorf("-missing %d may leave no majority of the %d voters, so any number of acknowledged writes may be "+
			"lost. If those servers are gone for good, and you have no newer snapshot, add -yes", m.Missing, voters)
	}
	if err := checkReachable(ctx, m.Backend, m.Timeout); err != nil {
		return report, err
	}
	ctx, withdraw, err := m.announce(ctx, own.key(), announcement{Server: &own, Missing: m.Missing})
	if err != nil {
		return report, err
	}
	defer withdraw()
	v, isImported, err := m.awaitServers(ctx, own)
	if err == nil && !isImported {
		report, err = m.importNewest(ctx, f, v)
	}
	if err == nil {
		report.Move = v
	}
	return report, err
}

// awaitServers waits until another server has been imported, or all are there and this one is the newest.
func (m *Import) awaitServers(ctx context.Context, own RaftServer) (_ *Move, isImported bool, _ error) {
	// If the import of a newer server fails, this one must not take its place.
	highest, shown, deadline := own.Index, 0, time.Now().Add(moveWait)
	for {
		all, err := m.readAnnouncements(ctx)
		if err != nil {
			return nil, false, err
		}
		if all.result != nil && slices.ContainsFunc(all.result.Servers, own.equals) {
			return all.result, true, nil
		}
		v, err := compareServers(own, all.servers)
		if err != nil {
			return nil, false, err
		}
		highest = max(highest, v.Newest().Index)
		isComplete := v.Absent() <= all.missing && v.Newest().Index == highest
		switch {
		case isComplete && v.Newest().equals(own):
			return v, false, nil
		case isComplete: // The import may take any time.
			deadline = time.Now().Add(moveWait)
		case time.Now().After(deadline):
			return nil, false, fmt.Errorf("the imports of the other servers did not appear within %v; nothing was written here", moveWait)
		}
		if len(v.Servers) != shown && m.Waiting != nil {
			shown = len(v.Servers)
			m.Waiting(v, isComplete)
		}
		if err := sleep.For(ctx, movePoll); err != nil {
			return nil, false, context.Cause(ctx)
		}
	}
}

// compareServers sorts the servers in the same way for each import.
func compareServers(own RaftServer, servers []RaftServer) (*Move, error) {
	if !slices.ContainsFunc(servers, own.equals) {
		return nil, errors.New("the import cannot read its own entry in the ring; give it a token with full access, and run it again")
	}
	for _, other := range servers {
		if !slices.ContainsFunc(own.Peers, func(id string) bool { return slices.Contains(other.Peers, id) }) {
			return nil, fmt.Errorf("%s and %s belong to different clusters, with the servers %q and %q; nothing was written",
				own.Name, other.Name, own.Peers, other.Peers)
		}
	}
	slices.SortFunc(servers, func(a, b RaftServer) int {
		return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.key(), b.key()))
	})
	return &Move{Servers: servers}, nil
}

// importNewest imports this server's directory, and tells the others.
func (m *Import) importNewest(ctx context.Context, f format, v *Move) (*ImportReport, error) {
	ctx, unlock, err := m.announce(ctx, importerKey, announcement{}) // With Missing, a newer server can come late.
	if err != nil {
		return &ImportReport{Format: m.Format, Path: m.Path}, err
	}
	defer unlock()
	m.index = v.Newest().Index
	report, err := m.runAll(ctx, f)
	if err != nil {
		return report, err
	}
	v.Keys, v.SHA256 = report.Keys, report.SHA256
	m.shareResult(ctx, v)
	return report, nil
}

// checkNewest fails if a server that was thought to be missing has appeared during the import, and is newer.
func (m *Import) checkNewest(ctx context.Context) error {
	if m.index == 0 {
		return nil
	}
	all, err := m.readAnnouncements(ctx)
	if i := slices.IndexFunc(all.servers, func(s RaftServer) bool { return s.Index > m.index }); i >= 0 {
		err = fmt.Errorf("%s has appeared meanwhile, and is newer. Repeat the command on all servers, "+
			"without -missing, and with -overwrite -others delete", all.servers[i].Name)
	}
	if err != nil {
		m.report.Verified = false
	}
	return err
}

// shareResult keeps a result in the ring until the other imports have ended. The move is complete even if that fails.
func (m *Import) shareResult(ctx context.Context, v *Move) {
	ctx, cancel := context.WithTimeout(ctx, resultWait)
	defer cancel()
	ctx, withdraw, err := m.announce(ctx, resultKey, announcement{Result: v})
	if err != nil {
		return
	}
	defer withdraw()
	for {
		all, err := m.readAnnouncements(ctx)
		if err != nil || len(all.servers) <= 1 || sleep.For(ctx, movePoll) != nil {
			return
		}
	}
}
