package wire

import "encoding/json"

// ScheduleState is the body of both methods of /v1/snapshot/schedule/state.
type ScheduleState struct {
	// Index is 0 if there is no state.
	Index uint64          `json:"index"`
	State json.RawMessage `json:"state,omitempty"`
}
