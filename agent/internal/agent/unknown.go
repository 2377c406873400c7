package agent

import (
	"fmt"
	"strings"
)

// adviseUnknown returns advice for a key that is not a setting. spell formats a suggested key.
func adviseUnknown(key string, spell func(key string) string) string {
	key = strings.ToLower(key)
	if advice := Equivalent(key); advice != "" {
		return advice
	}
	nearest := Nearest(key, keys())
	if Near(key, keys()) == "" && !strings.HasPrefix(key, nearest) {
		return "chord-plugin agent -h lists the settings"
	}
	return fmt.Sprintf("did you mean %s?", spell(nearest))
}
