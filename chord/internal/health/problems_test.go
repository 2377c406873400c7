package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

func TestDescribeDownMembers(t *testing.T) {
	messages := func(all []problem.Problem) []string { return problem.Messages(all, ringadmin.SeverityProblem) }
	require.Equal(t, []string{
		"in-memory members down: b. Their copies are lost and the ring will soon remove them; if restarted, they join as new members",
		"members down: a, c. Restart them, or the ring will remove them after 10m0s of downtime",
	}, messages(describeDownMembers([]string{"a", "b", "c"}, []string{"b", "d"}, 10*time.Minute)))
	require.Equal(t, []string{"members down: a. Restart them, or replace them; the ring does not remove them by itself"},
		messages(describeDownMembers([]string{"a"}, nil, 0)))
	require.Empty(t, describeDownMembers(nil, []string{"d"}, time.Minute))
}
