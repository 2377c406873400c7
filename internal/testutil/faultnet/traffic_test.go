package faultnet

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFramesAreCountedWhereverReadsEnd(t *testing.T) {
	const frames = "\x00\x00\x00\x02ab" + "\x00\x00\x00\x05\x00\x00\x00\x01c" + "\x00\x00\x00\x01d"
	for stream, want := range map[string]int64{meshMagic + frames: 3, "\x16\x03\x01 TLS " + frames: 0} {
		for size := 1; size <= len(stream); size++ {
			var counter frameCounter
			var got int64
			for part := range slices.Chunk([]byte(stream), size) {
				got += counter.count(part)
			}
			require.Equal(t, want, got, "%q in reads of %d bytes", stream, size)
		}
	}
}
