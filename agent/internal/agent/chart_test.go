package agent

import (
	"encoding/json"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChartSchemaHasEverySetting(t *testing.T) {
	// The chart sets these itself, or they are secret, or they would break its pods or probes. Its pods have no
	// server for the PostgreSQL socket.
	excluded := regexp.MustCompile(`^(name|role|data_dir|memory|.*_addr|secret|gossip_key|http_socket_group|leave_on_stop|rejoin|statefulset|postgres_.*|(http_)?tls_(ca|cert|key)|.*_token|snapshot_(dir|interval|increment|keep|keep_days|recipients))$`)
	text, err := os.ReadFile("../../../cmd/chord-plugin/package/chart/values.schema.json")
	require.NoError(t, err)
	var schema struct {
		Properties struct {
			Settings struct{ Properties map[string]any }
		}
	}
	require.NoError(t, json.Unmarshal(text, &schema))
	for _, s := range Settings {
		_, listed := schema.Properties.Settings.Properties[s.Key]
		require.Equal(t, !excluded.MatchString(s.Key), listed, "settings.%s in values.schema.json", s.Key)
	}
}
