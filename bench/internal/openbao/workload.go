package openbao

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// folder holds the folderSize secrets that are read and listed.
	folder     = "listed/"
	folderSize = 200
	// writtenInTurn is the number of secrets that are written in turn.
	writtenInTurn = 1000
)

// A workload is a request that the clients repeat.
type workload struct {
	name, title string
	// prepare runs once. do makes one request.
	prepare, do func(*server, context.Context) error
}

var workloads = []workload{
	{"write", "kv v2 write", func(*server, context.Context) error { return nil }, (*server).writeNext},
	{"busy", "kv v2 write of one busy secret", (*server).prepareBusy, (*server).writeBusy},
	{"read", "kv v2 read", (*server).fillFolder, (*server).readRandom},
	{"login", "AppRole login", (*server).createRole, (*server).login},
	{"list", "kv v2 list of 200", (*server).fillFolder, (*server).listFolder},
}

// writeNext moves on to other secrets before any has a version to delete, so all its requests are alike.
func (s *server) writeNext(ctx context.Context) error {
	n := s.writes.Add(1) - 1
	return s.writeSecret(ctx, fmt.Sprintf("written/%d/%d", n/(writtenInTurn*keptVersions), n%writtenInTurn))
}

// prepareBusy fills the busy secret's history, so that every later write also deletes a version.
func (s *server) prepareBusy(ctx context.Context) error {
	for range keptVersions + 1 {
		if err := s.writeBusy(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) writeBusy(ctx context.Context) error { return s.writeSecret(ctx, "busy") }

// fillFolder writes the secrets of the folder, unless another workload already has.
func (s *server) fillFolder(ctx context.Context) error {
	if s.filled {
		return nil
	}
	s.filled = true
	_, err := measure.Load{Clients: 16, Count: folderSize}.Run(ctx, func(ctx context.Context, _, n int) error {
		return s.writeSecret(ctx, fmt.Sprint(folder, n))
	})
	return err
}

func (s *server) readRandom(ctx context.Context) error {
	return s.readSecret(ctx, fmt.Sprint(folder, rand.IntN(folderSize)))
}

func (s *server) listFolder(ctx context.Context) error { return s.listSecrets(ctx, folder, folderSize) }
