package session

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const (
	// maxSpans limits the size of a Timeline. Beyond it, the two spans that differ least are merged.
	maxSpans = 128
	// A Timeline loses one part in slowdown, which exceeds the error of any oscillator.
	slowdown = 1024
)

// A Timeline gives a lower bound on the age of any modify index, so that a lifetime can outlast all the members that saw
// it begin. The ring keeps it in one register. The zero value knows no index.
//
// It has a stopwatch, which members advance in turn by what their monotonic clocks have measured. It also has marks.
// Each says that at some reading of the stopwatch, the ring had stopped accepting writes up to some index:
//
//	stopwatch   0:30      1:00      1:30
//	mark        index a   index b   index c     a write in (a, b] was sent by 1:00, so at 1:30 it is at least 30 s old
//
// Wall clocks decide only which indexes there are. A wrong one can make the bound less precise, but never too high.
type Timeline struct {
	elapsed time.Duration
	// spans are in ascending order. Each covers the indexes above those of the one before it.
	spans []span
}

// A span summarizes consecutive marks. While clocks are right, the marks lie on a line, and one span holds them all.
type span struct {
	// Last is the index of the last mark, and At the reading of the stopwatch at that mark.
	Last uint64
	At   time.Duration
	// Lead, added to the time of an index, gives a reading that is not before that of its mark.
	Lead time.Duration
}

// sentBy returns a reading of the stopwatch by which a write with an index in the span had been sent.
func (s span) sentBy(index uint64) time.Duration { return min(timeOf(index)+s.Lead, s.At) }

func timeOf(index uint64) time.Duration { return register.TimeOf(index).Sub(register.ClockEpoch) }

// merge returns the span that covers s and the span after it.
func (s span) merge(next span) span {
	return span{Last: next.Last, At: next.At, Lead: max(s.Lead, next.Lead)}
}

// Advance returns t after at least d has passed on a monotonic clock.
func (t Timeline) Advance(d time.Duration) Timeline {
	t.elapsed += d - d/slowdown
	return t
}

// Age returns a lower bound on the time since the write with a modify index was sent. It is 0 for an index above all marks.
func (t Timeline) Age(index uint64) time.Duration {
	i, _ := slices.BinarySearchFunc(t.spans, index, func(s span, index uint64) int { return cmp.Compare(s.Last, index) })
	if i == len(t.spans) {
		return 0
	}
	return t.elapsed - t.spans[i].sentBy(index)
}

// Mark returns t with a mark at its current reading. The ring must no longer accept new writes up to the index.
func (t Timeline) Mark(index uint64) Timeline {
	var previous uint64
	if n := len(t.spans); n > 0 {
		previous = t.spans[n-1].Last
	}
	if index <= previous {
		return t
	}
	spans := append(slices.Clone(t.spans), span{Last: index, At: t.elapsed, Lead: t.elapsed - timeOf(previous)})
	// Once all keys of a span are due, it does no harm that it also stands for earlier ones.
	for len(spans) > 1 && t.elapsed-spans[1].At > backend.MaxLifetime {
		spans = spans[1:]
	}
	if len(spans) > maxSpans {
		i := cheapestMerge(spans)
		spans = slices.Replace(spans, i, i+2, spans[i].merge(spans[i+1]))
	}
	t.spans = spans
	return t
}

// cheapestMerge returns the position of the span whose merge with the next one is the most precise.
func cheapestMerge(spans []span) int {
	errs := make([]time.Duration, len(spans)-1)
	var began time.Duration
	for i := range errs {
		merged := spans[i].merge(spans[i+1])
		// An age is too low by at most the distance of the last mark from the line, and by at most the span's length.
		errs[i] = min(timeOf(merged.Last)+merged.Lead-merged.At, merged.At-began)
		began = spans[i].At
	}
	return slices.Index(errs, slices.Min(errs))
}

// timelineFormat is the first byte of an encoded Timeline. The stopwatch and the spans follow as big-endian words.
const timelineFormat = 1

// Encode returns the value of the register that holds t.
func (t Timeline) Encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{timelineFormat}, uint64(t.elapsed))
	b, _ = binary.Append(b, binary.BigEndian, t.spans) // A span has a fixed size.
	return b
}

// DecodeTimeline reverses Encode.
func DecodeTimeline(b []byte) (Timeline, error) {
	const headerBytes, spanBytes = 1 + 8, 3 * 8
	if len(b) < headerBytes || b[0] != timelineFormat || (len(b)-headerBytes)%spanBytes != 0 {
		return Timeline{}, fmt.Errorf("the timeline of %d bytes has an unknown format; a newer build wrote it", len(b))
	}
	t := Timeline{elapsed: time.Duration(binary.BigEndian.Uint64(b[1:])), spans: make([]span, (len(b)-headerBytes)/spanBytes)}
	_, err := binary.Decode(b[headerBytes:], binary.BigEndian, t.spans)
	return t, err
}
