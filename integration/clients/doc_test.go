// Package clients tests our agents with real clients of Consul's API: HashiCorp's own tests of its Go
// client, consul-template, and Patroni with PostgreSQL.
//
// The clients come from the module cache and from Debian packages; none of their code is in this
// repository. `make clients-test` installs any that are missing.
package clients
