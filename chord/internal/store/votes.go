package store

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// ShardWrites holds the arguments of one call to Commit.
type ShardWrites struct {
	Shard  int
	Writes []register.Write
	Done   func(upTo uint64, err error)
}

// voteWrite stores an open vote on a transaction, or removes it if vote is nil. It is zero in other requests.
type voteWrite struct {
	ballot register.Ballot
	vote   []byte
}

// CommitVote is like Commit for the writes of several shards, but makes them durable atomically. With them it
// stores vote under ballot, or removes that vote if vote is nil. A zero ballot leaves the votes as they are.
// done is called after the callbacks of the shards, under the same rules.
func (s *Store) CommitVote(shards []ShardWrites, ballot register.Ballot, vote []byte, done func(err error)) {
	s.commitVote(shards, voteWrite{ballot, vote}, false, done)
}

// CommitVoteLazily is like CommitVote for writes that nobody waits for. They share the next batch, unless Hurry is
// called or none follows soon.
func (s *Store) CommitVoteLazily(shards []ShardWrites, ballot register.Ballot, vote []byte, done func(err error)) {
	s.commitVote(shards, voteWrite{ballot, vote}, true, done)
}

func (s *Store) commitVote(shards []ShardWrites, w voteWrite, lazy bool, done func(err error)) {
	group := make([]request, 0, len(shards)+1)
	for _, w := range shards {
		r := s.newRequest(w.Shard, w.Writes, w.Done)
		r.withNext, r.lazy = true, lazy
		group = append(group, r)
	}
	last := request{vote: w, bytes: len(w.vote), lazy: lazy, done: func(_ uint64, err error) { done(err) }}
	s.commits.add(append(group, last)...)
}

// addTo adds the write to a batch.
func (w *voteWrite) addTo(b *pebble.Batch) error {
	if w.ballot.IsZero() || !barrier.Holds(barrier.StoreVotes) {
		return nil
	}
	key := append(make([]byte, 0, 17), tableVote)
	key = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, w.ballot.Time), uint64(w.ballot.Node))
	if w.vote == nil {
		return b.Delete(key, nil)
	}
	return b.Set(key, w.vote, nil)
}

// Votes returns the stored votes, in the order of their ballots.
func (s *Store) Votes() (votes [][]byte, err error) {
	if err = s.acquire(); err == nil {
		defer s.release()
		defer s.disk.bePatient()()
		err = s.forEachRow(tableVote, nil, func(_, value []byte) error {
			votes = append(votes, bytes.Clone(value))
			return nil
		})
	}
	if pebble.IsCorruptionError(err) {
		err = s.Abandon(err.Error())
	}
	if err != nil {
		return nil, fmt.Errorf("store: load the open votes: %w", err)
	}
	return votes, nil
}
