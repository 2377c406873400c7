package chord_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord"
)

// This example bootstraps a ring of one member that keeps its data in memory, and updates a key
// with compare-and-swap. A production member sets DataDir, Seeds and a larger Expect.
func Example() {
	node, err := chord.Open(chord.Config{
		Name:       "a",
		Memory:     true,
		Expect:     1,
		GossipAddr: "127.0.0.1:0",
		MeshAddr:   "127.0.0.1:0",
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	select {
	case <-node.Ready():
	case <-ctx.Done():
		log.Fatal("the ring did not form in time")
	}

	index, err := node.Put(ctx, "app/color", []byte("red"), backend.PutOptions{})
	if err != nil {
		log.Fatal(err)
	}

	// Only the first of two writes that expect the same index succeeds.
	for _, color := range []string{"green", "blue"} {
		_, err := node.Put(ctx, "app/color", []byte(color), backend.PutOptions{If: backend.IfIndex(index)})
		switch {
		case err == nil:
			fmt.Println(color, "was written")
		case backend.CodeOf(err) == backend.Conflict:
			fmt.Println(color, "was rejected")
		default:
			log.Fatal(err)
		}
	}

	entry, err := node.Get(ctx, "app/color", backend.GetOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s = %s\n", entry.Key, entry.Value)
	// Output:
	// green was written
	// blue was rejected
	// app/color = green
}
