package httpapi_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http/httptest"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// noAdmin stands in for the operator's interface, which the key/value routes do not use. An agent
// passes its chord.Node as both Backend and Admin.
type noAdmin struct{ ringadmin.Admin }

// This example serves an in-memory backend, writes a key with Client, and reads it through
// Consul's key/value API.
func Example() {
	store := memory.New(backend.DefaultLimits())
	defer store.Close()
	handler := httpapi.New(httpapi.Config{Backend: store, Admin: noAdmin{}, NodeName: "a"})
	defer handler.Close()
	server := httptest.NewServer(handler)
	defer server.Close()

	client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: server.URL})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Put(context.Background(), "app/color", []byte("green"), backend.PutOptions{}); err != nil {
		log.Fatal(err)
	}

	resp, err := server.Client().Get(server.URL + "/v1/kv/app/color?raw")
	if err != nil {
		log.Fatal(err)
	}
	defer resp.Body.Close()
	value, err := io.ReadAll(resp.Body)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s: %s\n", resp.Status, value)
	// Output: 200 OK: green
}
