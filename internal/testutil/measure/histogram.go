package measure

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// maxLatency is the longest duration that a Histogram can distinguish.
	maxLatency        = time.Hour
	significantDigits = 3
)

// Histogram is an HdrHistogram of latencies from a nanosecond to an hour, with
// three significant digits. The zero value is empty and ready to use. A
// Histogram is not safe for concurrent use.
type Histogram struct{ hdr *hdrhistogram.Histogram }

func (h *Histogram) init() *hdrhistogram.Histogram {
	if h.hdr == nil {
		h.hdr = hdrhistogram.New(1, int64(maxLatency), significantDigits)
	}
	return h.hdr
}

// Record adds samples. A sample outside the range counts as the nearest limit.
func (h *Histogram) Record(samples ...time.Duration) {
	for _, d := range samples {
		_ = h.init().RecordValue(int64(min(max(d, 1), maxLatency))) // fails only outside the range
	}
}

// Merge adds all samples of other.
func (h *Histogram) Merge(other *Histogram) {
	if other.hdr != nil {
		h.init().Merge(other.hdr)
	}
}

// Count returns the number of samples.
func (h *Histogram) Count() int {
	if h.hdr == nil {
		return 0
	}
	return int(h.hdr.TotalCount())
}

// Percentile returns the pth percentile, for p up to 100, or 0 if there are no
// samples.
func (h *Histogram) Percentile(p float64) time.Duration {
	n := h.Count()
	if n == 0 {
		return 0
	}
	// The library returns 0 for a percentile that rounds to rank 0.
	return time.Duration(h.hdr.ValueAtPercentile(max(p, 100/float64(n))))
}

// Max returns the largest sample, or 0 if there are none.
func (h *Histogram) Max() time.Duration { return h.Percentile(100) }

// MarshalJSON implements json.Marshaler, so that results can cross processes.
func (h Histogram) MarshalJSON() ([]byte, error) { return json.Marshal(h.init().Export()) }

// UnmarshalJSON implements json.Unmarshaler.
func (h *Histogram) UnmarshalJSON(data []byte) error {
	var s hdrhistogram.Snapshot
	if err := json.Unmarshal(data, &s); err != nil {
		return err
	}
	h.hdr = hdrhistogram.Import(&s)
	return nil
}

// Percentile returns the exact pth percentile of samples, or the zero value if
// there are none. It uses the same formula as Histogram, for samples that are
// not latencies or are already in a slice.
func Percentile[T cmp.Ordered](samples []T, p float64) (value T) {
	if len(samples) == 0 {
		return value
	}
	rank := int(p/100*float64(len(samples)) + 0.5)
	return slices.Sorted(slices.Values(samples))[min(max(rank, 1), len(samples))-1]
}

// Median summarizes the rounds of a benchmark. For an even number of rounds it
// returns the mean of the middle two, and for none it returns 0.
func Median[T ~int64 | ~float64](rounds []T) T {
	n := len(rounds)
	if n == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(rounds))
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// Millis converts d to fractional milliseconds.
func Millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// Mean returns the arithmetic mean, or 0 if there are no values.
//
// Systems that take turns are compared by their means. Their medians can come from different rounds, between which the
// machine's speed has changed.
func Mean(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	var sum float64
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}
