package chord

import "github.com/chord-plugin/chord-plugin/mesh"

// What nodes say to each other over the mesh. Numbers are append-only.

// Sends: one way.
const (
	// sendRegister carries a register.Message.
	sendRegister mesh.Type = 1
)

// Calls.
const (
	callConfiguration mesh.Type = 1 + iota
	callPrepareRing
	callAcceptRing
	callScan
	callChanges
	callInspect
	callChain
	callChangeRing
	callProgress
	callImpose
	callPage
	callCells
	callLives
	callDigest
	callCompared
	callAdopt
	callTombstones
	callFeed
	callHeld
	callInstallFence
	callFenced
	callSessions
	callFencedSums
	callStandStill
	callGoOn
	_ // taken: a member may know it as another form of callView
	callStatus
	callView
)

// readingCalls change nothing, and their callers wait long.
var readingCalls = []mesh.Type{callChain, callPage, callCells, callHeld, callFenced, callFencedSums, callStatus, callView}

// Codes of the errors that handlers return.
const (
	codeNotReady uint32 = 1 + iota
	codeStaleEpoch
	codeStore
	codeRefused
)
