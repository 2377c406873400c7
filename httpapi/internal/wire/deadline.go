package wire

import "time"

// AnswerTime returns how much of the time that is left for a call one side sets aside for its answer to reach the other.
func AnswerTime(left time.Duration) time.Duration { return min(left/10, 100*time.Millisecond) }
