package docs_test

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// alertCells matches the name, the severity and the delay in a row of the table of alerts.
var alertCells = regexp.MustCompile("(?m)^\\| `Chord\\w+` \\|[^|]+\\|[^|]+\\|")

// TestEveryAlertIsExplained compares the table in docs/problems.md with the supplied rules.
func TestEveryAlertIsExplained(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, For string
				Labels     struct{ Severity string }
			}
		}
	}
	text := readFile(t, filepath.Join(root, "examples/monitoring/alerts.yml"))
	require.NoError(t, yaml.Unmarshal([]byte(text), &file))

	units := strings.NewReplacer("m", " min", "h", " h")
	var want []string
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			delay := cmp.Or(units.Replace(rule.For), "at once")
			want = append(want, fmt.Sprintf("| `%s` | %s | %s |", rule.Alert, rule.Labels.Severity, delay))
		}
	}
	require.NotEmpty(t, want)
	require.ElementsMatch(t, want, alertCells.FindAllString(readFile(t, "problems.md"), -1))
}
