package wire

import "github.com/chord-plugin/chord-plugin/backend"

// Limits is the response of /v1/chord/limits. The sizes are in bytes.
type Limits struct {
	MaxKeySize   int `json:"max_key_size"`
	MaxValueSize int `json:"max_value_size"`
	// Capabilities lists what the API offers beyond backend.Backend.
	Capabilities backend.Capability `json:"capabilities"`
}

// ParamRingLimit asks for the ring's size limit of a value instead of the API's.
const ParamRingLimit = "ring-limit"

// MaxDocument is the size limit of a JSON request, in bytes. It is large enough for the escaped names
// of all the members that a ring may have.
const MaxDocument = 512 << 10
