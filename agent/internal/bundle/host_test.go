package bundle

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStanzaKeepsIdleConnectionsOnlyWhereThatIsSafe(t *testing.T) {
	for _, test := range []struct {
		host, version, storage string
		keepsIdle              bool
	}{
		{"vault", "Vault v2.0.1", "cockroachdb", false},
		{"vault", "", "cockroachdb", false},
		{"openbao", "OpenBao v2.2.2 (a2bf51c), built 2025-05-30\n", "postgresql", false},
		{"openbao", "OpenBao v2.3.1 (e3cdbd1), built 2025-06-25\n", "postgresql", true},
		{"openbao", "OpenBao v2.10.0", "postgresql", true},
		{"openbao", "OpenBao v3.0.0", "postgresql", true},
		{"openbao", "", "postgresql", false},
		{"openbao", "permission denied", "postgresql", false},
	} {
		stanza := Hosts[test.host].Stanza(ReleaseIn(test.version))
		require.Contains(t, stanza, `storage "`+test.storage+`" {`, test)
		require.Equal(t, test.keepsIdle, strings.Contains(stanza, "max_idle_connections"), test)
		require.NotContains(t, stanza, "disable_standby_reads", "a failover would seal namespaces")
	}
}
