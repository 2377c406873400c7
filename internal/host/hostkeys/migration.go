package hostkeys

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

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

// ServerFolders returns the folders of Vault and OpenBao.
func ServerFolders() []string { return slices.Clone(serverFolders) }

// IsServerKey reports whether a key is in one of the folders of Vault and OpenBao.
func IsServerKey(key string) bool {
	return slices.ContainsFunc(serverFolders, func(folder string) bool { return strings.HasPrefix(key, folder) })
}

// HasServerData reports whether a storage has any data of a server. Locks and the mark are not data.
func HasServerData(
	ctx context.Context, list func(context.Context, backend.ListQuery) (*backend.ListResult, error),
) (bool, error) {
	notData := []string{ActiveLock, ShortLock, InitLock, Migration}
	for _, folder := range serverFolders {
		r, err := list(ctx, backend.ListQuery{Prefix: folder, Limit: len(notData) + 1})
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(r.Names(), func(key string) bool { return !slices.Contains(notData, key) }) {
			return true, nil
		}
	}
	return false, nil
}
