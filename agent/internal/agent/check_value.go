package agent

import (
	"fmt"
	"slices"
)

// CheckValue returns the error with which Load would refuse the value of a setting, regardless of the others.
func CheckValue(key, value string) error {
	i := slices.IndexFunc(Settings, func(s *Setting) bool { return s.Key == key })
	if i < 0 {
		return fmt.Errorf("%s: unknown setting", key)
	}
	return RedactError(Settings[i].apply(&Config{from: map[string]string{key: key}}, value))
}
