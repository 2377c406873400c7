// Package hosting is the shared core of the adapters for hosts with a Vault-style physical storage
// interface. It opens a backend from the host's storage stanza, restarts the plugin or embedded node if it
// dies, and provides fenced locks, transactions, local reads and cache invalidation.
//
// It does not depend on any host. The separate modules backend/vault and backend/openbao wrap its Store in
// the types of their SDKs.
package hosting
