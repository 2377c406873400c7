//go:build nodesim

package nodesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// revocationBound is the documented time within which every agent with a quorum rejects a deleted token.
const revocationBound = 3 * time.Second

// api is the HTTP API of a process, with the clients on its machine.
type api struct {
	ready     sync.Once
	handler   *httpapi.Handler
	server    *http.Server
	transport *http.Transport
	clients   map[string]*httpapi.Client // by token
}

// httpClient returns a client of the process's API, which starts on first use.
func (p *process) httpClient(token string) *httpapi.Client {
	if p.api == nil {
		p.api = &api{clients: map[string]*httpapi.Client{}}
	}
	a := p.api
	a.ready.Do(func() {
		a.transport = &http.Transport{DisableCompression: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return p.host.Dial(ctx, addr)
		}}
		a.handler = httpapi.New(httpapi.Config{Backend: p.node, Admin: p.node})
		a.server = httpapi.NewServer(a.handler)
		if l, err := p.host.Listen(p.addr(httpPort)); err == nil { // it fails if the process is dead
			go a.server.Serve(l)
		}
	})
	if a.clients[token] == nil {
		client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: p.addr(httpPort), Token: token, Transport: a.transport})
		if err != nil {
			panic(err)
		}
		a.clients[token] = client
	}
	return a.clients[token]
}

func (a *api) close() {
	time.Sleep(time.Second) // the API may still be starting
	a.server.Close()
	a.handler.Close()
	for _, client := range a.clients {
		client.Close()
	}
}

// startHTTP enables ACLs, and starts the callers that use tokens.
func startHTTP(c *callers) {
	p := c.machines[0].proc
	admin, err := p.httpClient("").Bootstrap(within(callBound))
	if err == nil {
		_, err = p.httpClient(admin.SecretID).PutPolicy(within(callBound), httpapi.Policy{Name: "app", Rules: `key_prefix "app/" { policy = "write" }`})
	}
	if err != nil {
		c.failf("progress", "enable ACLs: %v", err)
	}
	c.adminToken = admin.SecretID
	time.Sleep(revocationBound)
	c.loop(2, time.Second, c.useToken)
	c.finally(c.judgeRevocation)
}

// awaitTokens waits until all agents accept tokens. One that has had no quorum does so at its next reading of the ACLs.
func (c *callers) awaitTokens() {
	if c.adminToken == "" {
		return
	}
	for _, m := range c.running() {
		c.await("progress", revocationBound, func() error {
			return errOf(m.proc.httpClient(c.adminToken).Get(within(callBound), "app/k", backend.GetOptions{}))
		})
	}
}

func (c *callers) putWith(token, key string) (name string, err error) {
	name, _, err = c.callAt(fmt.Sprintf("HTTP put %s with token %q", key, token), func(ctx context.Context, p *process) error {
		return errOf(p.httpClient(token).Put(ctx, key, nil, backend.PutOptions{}))
	})
	return name, err
}

// useToken creates a token, tries its limits, and may delete it.
func (c *callers) useToken() {
	var token *httpapi.Token
	if _, _, err := c.callAt("HTTP create token", func(ctx context.Context, p *process) (err error) {
		token, err = p.httpClient(c.adminToken).CreateToken(ctx, httpapi.TokenRequest{Policies: []string{"app"}})
		return err
	}); err != nil {
		return
	}
	for range 3 {
		c.putWith(token.SecretID, "app/k")
		if name, err := c.putWith(pick("", token.SecretID), "denied"); err == nil {
			c.failf("safety", "%s was allowed", name)
		}
		time.Sleep(rand.N(2 * time.Second))
	}
	if oneIn(3) {
		c.finally(func() { c.requireAnswer(token, nil) })
		return
	}
	if _, _, err := c.callAt("HTTP delete token "+token.SecretID, func(ctx context.Context, p *process) error {
		return p.httpClient(c.adminToken).DeleteToken(ctx, token.AccessorID)
	}); err != nil {
		return
	}
	// An agent without a quorum may use older ACL data, so only the final check can demand a refusal.
	c.finally(func() { c.requireAnswer(token, backend.ErrUnauthorized) })
}

// judgeRevocation checks that a token which all healthy agents have cached stops working in time.
func (c *callers) judgeRevocation() {
	admin := pick(c.healthy...).proc.httpClient(c.adminToken)
	token, err := admin.CreateToken(within(callBound), httpapi.TokenRequest{Policies: []string{"app"}})
	if err != nil {
		c.failf("progress", "create a token: %v", err)
	}
	time.Sleep(revocationBound)
	c.requireAnswer(token, nil)
	if err := admin.DeleteToken(within(callBound), token.AccessorID); err != nil {
		c.failf("progress", "delete a token: %v", err)
	}
	time.Sleep(revocationBound)
	c.requireAnswer(token, backend.ErrUnauthorized)
}

// requireAnswer reads with a token at all healthy agents.
func (c *callers) requireAnswer(token *httpapi.Token, want error) {
	together(c.healthy, func(m *machine) {
		if _, err := m.proc.httpClient(token.SecretID).Get(within(callBound), "app/k", backend.GetOptions{}); !errors.Is(err, want) {
			c.failf("safety", "%s answers the token %s with %v instead of %v", m, token.SecretID, err, want)
		}
	})
}
