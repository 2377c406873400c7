package conftext

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDistance(t *testing.T) {
	require.Equal(t, 0, distance("abc", "abc"))
	require.Equal(t, 3, distance("", "abc"))
	require.Equal(t, 3, distance("abc", ""))
	require.Equal(t, 3, distance("kitten", "sitting"))
	require.Equal(t, 2, distance("ab", "ba"))
}

func TestMisspelled(t *testing.T) {
	for word, want := range map[string]string{
		"sesion_ttl": "session_ttl", "SESSION-TTL": "session_ttl", "mod": "mode",
		"session_ttl_min": "", "role": "", "": "",
	} {
		require.Equal(t, want, Misspelled(word, []string{"mode", "session_ttl"}), word)
	}
}
