// Package acl implements access control for the HTTP API, with tokens and policies as in Consul. It parses
// policies, evaluates them, and stores tokens and policies in the ring.
//
// A caller authenticates with a token's secret. The ring stores only the secret's hash, so the token works
// at every member and the secret cannot be read back. A token has policies, each a set of rules in Consul's
// rule language. It can also have identities, which stand for fixed rules, and roles, which bundle policies
// and identities. Once the ring has its first token, a caller without one has the rights of the anonymous
// token: none, unless that token was given policies.
//
// A [Resolver] polls the ring for changes every second, or every two seconds while it is idle, and
// authorizes requests from memory. While the ring is unavailable, it falls back to the copies that the
// agent can read.
package acl
