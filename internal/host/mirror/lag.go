package mirror

import "time"

// MaxLag is how long a host may rely on a copy of the keys after the start of the last complete call of the change feed.
const MaxLag = 5 * time.Second

// Lag returns the time since t. The monotonic clock stands still while the machine is suspended, and the
// wall clock can be set back, so Lag uses whichever has advanced more.
func Lag(t time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(t), now.Round(0).Sub(t))
}
