package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUnfitGoIsNamed(t *testing.T) {
	root := t.TempDir()
	_, err := editLibrary("go1.99.0", root)
	require.ErrorContains(t, err, "this is go1.99.0; run make with GO=")

	require.NoError(t, os.MkdirAll(filepath.Join(root, "src/runtime"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(root, "src/runtime/rand.go"), []byte("package runtime\n"), 0o644))
	_, err = editLibrary(goRelease+".99", root)
	require.ErrorContains(t, err, "runtime/rand.go of "+goRelease+".99 lacks")
}
