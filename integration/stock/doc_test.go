// Package stock tests official Vault and OpenBao binaries on the PostgreSQL sockets of real agents. It talks to the
// servers only over HTTP, and compiles no host. Run it with make stock-test.
//
// This package serves the project's own tests, and is not for users.
//
// The tests cover initialization, killed and paused servers, hung and restarted agents, client nodes, prefixes, likely
// mistakes in the stanza, clients that hang up, a restore, the loss of a region, operator migrate, and changes of the
// storage type. conda-forge has no OpenBao, so make ci runs only Vault.
//
// make postgres-test complements them. It runs the suites of OpenBao's SDK on the socket and on a real PostgreSQL.
// TestPostgresComparison in backend/openbao lists where the two differ, and why.
package stock
