//go:build mutation

package txnsim

// blindIndex makes members leave the sessions of intents out of their index.
var blindIndex = false
