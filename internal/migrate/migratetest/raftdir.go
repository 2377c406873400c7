package migratetest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"
)

// A RaftDir is the directory of a stopped Vault or OpenBao server.
type RaftDir struct {
	ID    string
	Index uint64
	Peers []string
	// NonVoters are further peers.
	NonVoters []string
	Keys      map[string][]byte
}

// Write writes the directory's files.
func (d RaftDir) Write(t testing.TB, dir string) {
	const field = 2 // That is the number of each field that an import reads.
	message := func(value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), value)
	}
	var servers []byte
	for _, peer := range d.Peers {
		servers = append(servers, message(message([]byte(peer)))...)
	}
	for _, peer := range d.NonVoters {
		const suffrageField, nonVoter = 1, 1
		suffrage := protowire.AppendVarint(protowire.AppendTag(nil, suffrageField, protowire.VarintType), nonVoter)
		servers = append(servers, message(append(suffrage, message([]byte(peer))...))...)
	}
	index := protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), d.Index)
	buckets := map[string]map[string][]byte{"config": {"latest_indexes": index, "latest_config": servers}, "data": d.Keys}

	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "node-id"), []byte(d.ID), 0o600))
	db, err := bbolt.Open(filepath.Join(dir, "vault.db"), 0o600, &bbolt.Options{NoSync: true})
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		for name, entries := range buckets {
			bucket, err := tx.CreateBucket([]byte(name))
			require.NoError(t, err)
			for key, value := range entries {
				require.NoError(t, bucket.Put([]byte(key), value))
			}
		}
		return nil
	}))
	require.NoError(t, db.Close())
}
