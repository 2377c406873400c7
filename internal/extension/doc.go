// Package extension defines optional interfaces between the parts of chord-plugin. With them, the HTTP API uses
// abilities of a node that the contract in package backend does not require.
package extension
