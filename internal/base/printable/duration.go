package printable

import (
	"strings"
	"time"
)

// Duration formats d as a person would write it: 10m instead of 10m0s. time.ParseDuration accepts the result.
func Duration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
