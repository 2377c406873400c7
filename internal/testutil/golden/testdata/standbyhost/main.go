// Standbyhost is a host with standby reads that stores a secret and deletes it. It exits while its journal still has
// a copy. It builds only against 0.7.0.
//
// Usage:
//
//	standbyhost PLUGIN DATA_DIR
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

// segmentTime is enough for the host to store a segment of its journal.
const segmentTime = 2 * time.Second

func main() {
	s, err := hosting.Open(map[string]string{
		"plugin_path": os.Args[1], "data_dir": os.Args[2], "standby_reads": "true",
		"name": "a", "gossip_addr": "127.0.0.1:7946", "mesh_addr": "127.0.0.1:7947",
	}, nil)
	check(err)
	ignore := func(...string) {}
	s.FollowAsStandby(hosting.StandbyOptions{Changed: ignore, Unverified: ignore})
	lock := s.NewLock("core/lock", "a")
	_, err = lock.Lock(nil)
	check(err)
	check(s.Register(lock))

	check(s.Put(context.Background(), "logical/secret", []byte("a deleted secret"), false))
	time.Sleep(segmentTime)
	check(s.Delete(context.Background(), "logical/secret", false))
	time.Sleep(segmentTime)
	check(lock.Unlock())
	check(s.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
