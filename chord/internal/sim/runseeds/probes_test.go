package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProbeSeesArgumentsAndResults(t *testing.T) {
	root := t.TempDir()
	path := filepath.Join(root, "p.go")
	require.NoError(t, os.WriteFile(path, []byte(`package p
func (u U) get(k int) {}
func (t *T) get(k int) (int, error) { return k, nil }
func put(k int) error { return nil }
`), 0o644))

	files := map[string]string{}
	require.NoError(t, addProbes(files, root, []probe{
		{".", "T.get", "Get(k)(&r1)", "func(int) func(*error)"},
		{".", "put", "Put(k)", "func(int)"},
	}))
	require.Equal(t, `package p
func (u U) get(k int) {}
func (t *T) get(k int) (r0 int, r1 error) {defer ObserveGet(k)(&r1); return k, nil }
func put(k int) (r0 error) {ObservePut(k); return nil }
var ObserveGet func(int) func(*error)
var ObservePut func(int)
`, files[path])
}

func TestProbedMethodsExist(t *testing.T) {
	require.NoError(t, addProbes(map[string]string{}, "../../../..", probes))
	err := addProbes(map[string]string{}, "../../../..", []probe{{dir: "chord", methods: "Node.gone"}})
	require.ErrorContains(t, err, "chord has no Node.gone")
}
