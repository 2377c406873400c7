package baoconf

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func read(t *testing.T, texts ...string) (*Settings, error) {
	var files []string
	for i, text := range texts {
		files = append(files, filepath.Join(t.TempDir(), fmt.Sprint(i)))
		require.NoError(t, os.WriteFile(files[i], []byte(text), 0o600))
	}
	return Read(files...)
}

func TestRead(t *testing.T) {
	for _, test := range []struct {
		files []string
		want  Settings
	}{
		{[]string{"# disable_ssct_tokens = false\n"}, Settings{}},
		{[]string{`disable_ssct_tokens = "false"`}, Settings{ConsistentTokens: true}},
		{[]string{"disable_ssct_tokens = 0", "ui = true"}, Settings{ConsistentTokens: true}},
		{[]string{"disable_ssct_tokens = false", "disable_ssct_tokens = true"}, Settings{}},
		{[]string{"disable_standby_reads = true", "disable_standby_reads = false"}, Settings{NoStandbyReads: true}},
		{[]string{`storage "raft" { path = "/data" }`}, Settings{UsesRaft: true}},
		{[]string{`{"storage": {"raft": {"path": "/data"}}, "disable_ssct_tokens": false}`}, Settings{UsesRaft: true, ConsistentTokens: true}},
	} {
		got, err := read(t, test.files...)
		require.NoError(t, err, test.files)
		require.Equal(t, test.want, *got, test.files)
	}
}

func TestErrorQuotesNothing(t *testing.T) {
	for _, text := range []string{"pin = hunter2", `{"pin": "hunter2\`, `pin = "\400hunter2" disable_ssct_tokens = "\400"`} {
		_, err := read(t, text)
		require.Error(t, err, text)
		require.NotContains(t, err.Error(), "hunter2")
	}
}
