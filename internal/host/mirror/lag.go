package mirror

import "time"

// MaxLag is the age of a view beyond which its server seems to have no quorum.
const MaxLag = 5 * time.Second

// Lag returns the time since t. The monotonic clock stands still while the machine is suspended, and the
// wall clock can be set back, so Lag uses whichever has advanced more.
func Lag(t time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(t), now.Round(0).Sub(t))
}
