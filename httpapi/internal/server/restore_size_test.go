package server

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

func TestSizeOfASnapshotIsEstimatedAfterCompression(t *testing.T) {
	const keys, sampled, valueBytes = 10_000, 1000, 1000
	estimate := func(fill func([]byte)) int64 {
		var sample sizeSample
		for i := range sampled {
			e := &backend.Entry{Key: fmt.Sprint("key/", i), Value: make([]byte, valueBytes)}
			fill(e.Value)
			require.NoError(t, sample.add(e))
		}
		return sample.extrapolate(&snapfile.Info{Keys: keys, Bytes: keys * valueBytes})
	}
	random := rand.NewChaCha8([32]byte{})
	require.InEpsilon(t, keys*valueBytes, estimate(func(value []byte) { _, _ = random.Read(value) }), 0.02)
	require.Less(t, estimate(func([]byte) {}), int64(keys*valueBytes/10))
}

func TestSmallValuesAtTheStartDoNotInflateTheEstimate(t *testing.T) {
	const indexKeys, keyBytes, documents, documentBytes = 1000, 100, 10, 100_000
	var sample sizeSample
	random := rand.NewChaCha8([32]byte{})
	for range indexKeys {
		key := make([]byte, keyBytes)
		_, _ = random.Read(key)
		require.NoError(t, sample.add(&backend.Entry{Key: string(key)}))
	}
	whole := &snapfile.Info{Keys: indexKeys + documents, Bytes: documents * documentBytes}
	// Each key is stored twice.
	require.InEpsilon(t, 2*indexKeys*keyBytes+whole.Bytes, sample.extrapolate(whole), 0.02)
}
