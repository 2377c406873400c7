package core

import "github.com/chord-plugin/chord-plugin/mesh"

// These numbers are part of the wire protocol. Append new ones, and never reuse one.

// Types of one-way messages.
const (
	// SendRegister carries a register.Message.
	SendRegister mesh.Type = 1
	// SendVote carries a vote.Message.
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
	CallLog
	CallLogCells
	CallLogTail
	CallProbe
	CallFloor
	CallScrub
	CallWritten
	CallTxn
	CallExcuse
	CallMissing
	CallStandbyRead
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
