// Package phrase lists the words by which programs recognize our errors. Within a process, use a cause and errors.Is
// instead. But a cause does not cross the mesh, HTTP or the plugin protocol, and released versions send and expect only
// these words. So they never change, and both the error and the code that matches it take them from here.
package phrase

import "strings"

// Members and commands match these, also in the errors of other releases.
const (
	// RingClosed refuses a call during a restore or a forced removal, and at a standby ring.
	RingClosed = "the ring serves nothing"
	// RingReplaced refuses a call or a scheduled snapshot after another ring has taken over.
	RingReplaced = "has replaced this one"
	// RestoreTookOver ends a call that was in progress when a restore began.
	RestoreTookOver = "took over the ring"
	// TooManyViews is a member's refusal to pause for a snapshot.
	TooManyViews = "this member has too many open views for other snapshots or listings; try again later"
	// NothingChanged is what a node says of one failed operation. A restore that has deleted keys replaces it.
	NothingChanged = "nothing was changed"
	// KeyMissing tells a missing key from the other conflicts of an operation in a transaction.
	KeyMissing = "does not exist"
)

// The web UI matches these in the answers of the HTTP API.
const (
	HostRefused  = "refused a request for the host"
	LocalOnly    = "serves its own machine alone"
	UnknownToken = "ACL not found: there is no such token"
)

// Consul's clients and the hosts match these, and so does our own code.
const (
	PermissionDenied = "Permission denied"
	ACLNotFound      = "ACL not found"
	ACLsDisabled     = "ACL support disabled"
	BootstrapDone    = "ACL bootstrap no longer allowed"
	ValueTooLarge    = "put failed due to value being too large"
	ValueExceeds     = "Value exceeds"
)

// A host puts one of these into its plugin's environment. Only the first changes a default, so that a plugin behaves as an
// agent does under an adapter, and under a host that says nothing.
const (
	HostUnattended = HostVariable + "=unattended"
	HostAttended   = HostVariable + "=attended"
	HostVariable   = "PLUGIN_HOST"
)

// A CursorError is the cause of a cursor that the change feed has refused. It says what is wrong, but not what to do,
// because the remedy depends on the reader.
type CursorError string

func (e CursorError) Error() string { return string(e) }

// In reports whether the text of err, which may be nil, has a phrase.
func In(err error, phrase string) bool { return err != nil && strings.Contains(err.Error(), phrase) }
