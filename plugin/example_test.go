package plugin_test

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// This example starts a plugin as a child process, writes a key and reads it back.
func ExampleOpen() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	client, err := plugin.Open(ctx, plugin.Config{
		Path:          testPlugin, // a real host gives the path of the chord-plugin binary
		Configuration: map[string]string{"memory": "true"},
	})
	if err != nil {
		panic(err)
	}
	defer client.Close() // stops the child process

	if _, err := client.Put(ctx, "app/color", []byte("green"), backend.PutOptions{}); err != nil {
		panic(err)
	}
	entry, err := client.Get(ctx, "app/color", backend.GetOptions{})
	if err != nil {
		panic(err)
	}
	fmt.Printf("%s = %s\n", entry.Key, entry.Value)
	// Output: app/color = green
}
