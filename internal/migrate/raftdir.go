package migrate

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"google.golang.org/protobuf/encoding/protowire"
)

// Vault and OpenBao keep the state that Raft has applied in one bbolt file. They record the index of the last applied entry
// in it before they acknowledge a write, and hold its lock for as long as they run.
const (
	raftDatabase = "vault.db"
	// raftNodeIDFile exists unless the configuration has a node_id.
	raftNodeIDFile                   = "node-id"
	raftDataBucket, raftConfigBucket = "data", "config"
	raftIndexKey, raftServersKey     = "latest_indexes", "latest_config"
	// The numbers of the fields in those two protobuf messages, and in that of a server.
	raftIndexField, raftServersField, raftServerIDField = 2, 2, 2
	// raftSuffrageField is that of a server's suffrage. That of a voter is 0, and so is left out.
	raftSuffrageField = 1
	// raftLockWait is how long a server that is stopping may take to release the file.
	raftLockWait = 2 * time.Second
)

// A RaftServer describes the directory of a stopped server.
type RaftServer struct {
	// Name is its node ID, or else its machine and its path. Machine sets apart machines of the same name.
	Name    string `json:"name"`
	Machine string `json:"machine,omitempty"`
	// ID is its node ID, if the directory has that.
	ID string `json:"id,omitempty"`
	// Index is that of the last entry that it has applied.
	Index uint64 `json:"index"`
	// Peers has the node IDs of all servers of the cluster, as far as it knows.
	Peers []string `json:"peers"`
	// NonVoters is how many of those have no vote.
	NonVoters int `json:"non_voters,omitempty"`
}

// A raftDir is an open directory. No server can start on it.
type raftDir struct {
	path string
	db   *bbolt.DB
}

func openRaftDir(path string) (_ *raftDir, err error) {
	file := filepath.Join(path, raftDatabase)
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w; run the command with sudo", err)
	case err != nil || !info.Mode().IsRegular() || info.Size() == 0:
		return nil, fmt.Errorf(`%s has no %s with data; give the path of the stanza storage "raft"`, path, raftDatabase)
	}
	d := &raftDir{path: path}
	err = d.guard(func() (err error) {
		d.db, err = bbolt.Open(file, 0, &bbolt.Options{ReadOnly: true, Timeout: raftLockWait})
		return err
	})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("a server is running on %s. Stop all servers of the cluster, and repeat the command", path)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w; run the command with sudo", err)
	case err != nil:
		return nil, fmt.Errorf("open %s: %w", file, err)
	}
	return d, nil
}

func (d *raftDir) close() {
	_ = d.db.Close() // read-only
}

// guard turns the panics with which bbolt meets a damaged file into an error.
func (d *raftDir) guard(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if why := recover(); why != nil {
			err = fmt.Errorf("%s is damaged: %v", filepath.Join(d.path, raftDatabase), why)
		}
	}()
	return read()
}

// view calls read with a bucket.
func (d *raftDir) view(name string, read func(*bbolt.Bucket) error) error {
	return d.guard(func() error {
		return d.db.View(func(tx *bbolt.Tx) error {
			bucket := tx.Bucket([]byte(name))
			if bucket == nil {
				return fmt.Errorf("%s is not the Raft storage of Vault or OpenBao", d.path)
			}
			return read(bucket)
		})
	})
}

// describe returns the server of the directory.
func (d *raftDir) describe() (s RaftServer, _ error) {
	err := d.view(raftConfigBucket, func(config *bbolt.Bucket) error {
		for _, index := range fieldsOf(config.Get([]byte(raftIndexKey)), raftIndexField) {
			s.Index, _ = protowire.ConsumeVarint(index)
		}
		for _, server := range fieldsOf(config.Get([]byte(raftServersKey)), raftServersField) {
			for _, id := range fieldsOf(server, raftServerIDField) {
				s.Peers = append(s.Peers, string(id))
			}
			if len(fieldsOf(server, raftSuffrageField)) > 0 {
				s.NonVoters++
			}
		}
		return nil
	})
	if err == nil && (s.Index == 0 || len(s.Peers) == 0) {
		return s, fmt.Errorf("the server of %s has never been part of a cluster; import the directories of the others", d.path)
	}
	s.ID = readID(filepath.Join(d.path, raftNodeIDFile))
	s.Name = s.ID
	if s.ID == "" {
		s.Name, s.Machine = d.locate()
	}
	return s, err
}

func (d *raftDir) locate() (name, machine string) {
	host, _ := os.Hostname() // The other parts may suffice.
	path, _ := filepath.Abs(d.path)
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	return host + ":" + path, readID("/etc/machine-id")
}

// readID returns the word in a small file, or "".
func readID(path string) string {
	const maxID = 256
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxID {
		return ""
	}
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}

// fieldsOf returns the values of a field of a protobuf message, without their lengths. It ignores a malformed rest.
func fieldsOf(message []byte, wanted protowire.Number) (values [][]byte) {
	for len(message) > 0 {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			break
		}
		_, _, tagSize := protowire.ConsumeTag(message)
		value := message[tagSize:size]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if number == wanted {
			values = append(values, value)
		}
		message = message[size:]
	}
	return values
}

// readRaftDir reads the keys of a stopped server.
func readRaftDir(in input, take entryFunc) error {
	d, err := openRaftDir(in.path)
	if err != nil {
		return err
	}
	defer d.close()
	return d.view(raftDataBucket, func(data *bbolt.Bucket) error {
		return data.ForEach(func(key, value []byte) error {
			if len(key)+len(value) > maxRecord {
				return fmt.Errorf("%s: %w", in.path, errRecordTooLarge)
			}
			return take(&Entry{Key: string(key), Value: bytes.Clone(value)})
		})
	})
}
