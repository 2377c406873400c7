// Package stock tests official Vault and OpenBao binaries on the PostgreSQL sockets of real agents. It talks to the
// servers only over HTTP, and compiles no host. Run it with make stock-test.
//
// This package serves the project's own tests, and is not for users.
package stock
