package wire

// ZoneConfirmation is the request to confirm a change of zones. ID is ringadmin.ZoneChange.ID.
type ZoneConfirmation struct {
	ID string `json:"id"`
}

// ZoneConfirmed is the response to a ZoneConfirmation. Epoch is the epoch in which the change has started.
type ZoneConfirmed struct {
	Epoch uint64 `json:"epoch"`
}
