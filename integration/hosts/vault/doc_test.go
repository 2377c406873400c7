// Package vault tests the Vault adapter end to end, with real Vault 1.14.2 servers whose only storage is
// their plugins. Vault is built here, in a module of its own.
package vault
