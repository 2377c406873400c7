package wire

import "time"

// Change mirrors httpapi.Change, which documents the fields.
type Change struct {
	Time      time.Time `json:"time"`
	Token     string    `json:"token,omitempty"`
	TokenName string    `json:"token_name,omitempty"`
	From      string    `json:"from"`
	What      string    `json:"what"`
	Key       string    `json:"key,omitempty"`
	Object    string    `json:"object,omitempty"`
	Error     string    `json:"error,omitempty"`
	Name      string    `json:"name,omitempty"`
	Options   string    `json:"options,omitempty"`
}
