package core

import "github.com/chord-plugin/chord-plugin/mesh"

// These numbers are part of the wire protocol. Append new ones, and never reuse one.

// Types of one-way messages.
const (
	// SendRegister carries a register.Message.
	SendRegister mesh.Type = 1
	// SendVote carries a vote.Message. It is sent only at level 3.
	SendVote mesh.Type = 2
)

// Types of calls.
const (
	CallConfiguration mesh.Type = 1 + iota
	CallPrepareRing
	CallAcceptRing
	CallScan
	CallChanges
	CallInspect
	CallChain
	CallChangeRing
	CallProgress
	CallImpose
	CallPage
	CallCells
	CallIncarnation
	CallDigest
	CallCompared
	CallAdopt
	CallTombstones
	CallFeed
	CallSessionKeys
	CallInstallFence
	CallFenced
	CallSessions
	CallFencedSums
	CallPause
	CallResume
	_ // reserved: a member may know it as another form of CallView
	CallStatus
	CallView
	// The calls of the change feed are sent only at level 3.
	CallLog
	CallLogCells
	CallLogTail
	// CallProbe is sent at every level. Older versions refuse it, which also shows that they are reachable.
	CallProbe
	// Versions up to 0.3.0 refuse these.
	CallFloor
	CallScrub
	CallWritten
	// CallTxn is sent only at level 4.
	CallTxn
	// Versions up to 0.5.0 refuse CallExcuse. They excuse the keys of a takeover by their names.
	CallExcuse
)

// RepeatableCalls are the calls that the mesh may send again: they change nothing, and their callers have
// long timeouts.
var RepeatableCalls = []mesh.Type{CallChain, CallPage, CallCells, CallSessionKeys, CallFenced, CallFencedSums, CallStatus, CallView}

// Codes of the errors that handlers return.
const (
	CodeNotReady uint32 = 1 + iota
	CodeStaleEpoch
	CodeStore
	CodeRefused
)
