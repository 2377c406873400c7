package hostsim

import (
	"fmt"
	"strconv"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	lockKey = "core/lock"
	// root holds all other keys: those of the history under dataPrefix, and the settings. A setting is created
	// once, and then overwritten or deleted by a foreign write, so no later write repairs a missed change.
	root          = "host/"
	dataPrefix    = root + "data/"
	settingPrefix = root + "setting/"
)

var keyNames = func() (names [numKeys]string) {
	for k := range names {
		names[k] = fmt.Sprintf("%s%02d", folderOf(k), k)
	}
	return names
}()

func folderOf(k int) string { return fmt.Sprint(dataPrefix, k/keysPerFolder, "/") }

func settingKey(n int) string { return settingPrefix + strconv.Itoa(n) }

func encode(id int) []byte { return []byte(strconv.Itoa(id)) }

func idOf(e *backend.Entry) int {
	if e == nil {
		return absent
	}
	id, _ := strconv.Atoi(string(e.Value))
	return id
}

// contents returns the ID in each key of a listing.
func contents(r *backend.ListResult, err error) (map[string]int, error) {
	if err != nil {
		return nil, err
	}
	ids := make(map[string]int, len(r.Items))
	for _, it := range r.Items {
		if ids[it.Name] = present; it.Entry != nil {
			ids[it.Name] = idOf(it.Entry)
		}
	}
	return ids, nil
}

// findings returns what a listing says about n keys, beginning with first.
func findings(ids map[string]int, first, n int) []finding {
	found := make([]finding, n)
	for i := range found {
		found[i] = finding{first + i, ids[keyNames[first+i]]}
	}
	return found
}
