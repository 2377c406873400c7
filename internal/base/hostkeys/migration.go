package hostkeys

import (
	"encoding/json"
	"errors"
	"time"
)

// Migration keeps Vault and OpenBao from starting while it exists. Their command operator migrate sets it at its
// source, and package hosting at its destination.
const Migration = "core/migration"

// ErrUsedDestination refuses a migration that would mix the keys of two storages.
var ErrUsedDestination = errors.New("operator migrate was refused, because the destination already had the keys of a " +
	"server, which would revive revoked tokens and deleted secrets. If they are left from an earlier migration, delete " +
	`them with chord-plugin kv delete -recurse -yes PREFIX, and migrate again. PREFIX is postgres_prefix, or "" without one`)

// A migrationMark is the value of Migration. Hosts know only Start.
type migrationMark struct {
	Start       time.Time `json:"start"`
	Destination bool      `json:"destination"`
}

// DestinationMark returns the value of Migration at a destination.
func DestinationMark(start time.Time) []byte {
	value, _ := json.Marshal(migrationMark{start, true}) // It fails only after the year 9999.
	return value
}

// IsDestinationMark reports whether a value is from DestinationMark.
func IsDestinationMark(value []byte) bool {
	var mark migrationMark
	return json.Unmarshal(value, &mark) == nil && mark.Destination
}
