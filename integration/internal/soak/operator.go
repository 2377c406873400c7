package soak

import (
	"context"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// operatorPause is the interval at which the operator checks each member's status.
const operatorPause = time.Second

// confirmAdvice matches the command that a status suggests while a change waits for confirmation.
var confirmAdvice = regexp.MustCompile(`zones confirm [0-9a-f]+`)

// startOperator confirms the changes that lower the number of copies, until stop is called. A random schedule
// can ask for one, such as the join that turns 3+1 into 3+1+1.
func (s *soak) startOperator(ctx context.Context) (stop func(), err error) {
	clients := map[*cluster.Member]*httpapi.Client{}
	for _, m := range s.ring.Members {
		if clients[m], err = m.Client(); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for m, c := range clients {
		wg.Go(func() {
			for sleep.For(ctx, operatorPause) == nil {
				s.confirm(ctx, m, c)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}, nil
}

// confirm runs the command that a member's status suggests, if any. It ignores failures: the member may be
// down, and a change that is never confirmed fails its scenario.
func (s *soak) confirm(ctx context.Context, m *cluster.Member, c *httpapi.Client) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	status, err := c.Status(ctx)
	if err != nil {
		return
	}
	if advice := confirmAdvice.FindString(status.Change); advice != "" {
		output, _ := s.runCommand(ctx, m, strings.Fields(advice)...)
		s.logf("   chord-plugin %s at %s: %s", advice, m.Name, output)
	}
}

// runCommand runs a chord-plugin command against a member, and returns its output.
func (s *soak) runCommand(ctx context.Context, m *cluster.Member, args ...string) (string, error) {
	command := exec.CommandContext(ctx, s.cfg.Binary, args...)
	command.Env = []string{"CHORD_ADDR=" + m.HTTPAddr}
	output, err := command.CombinedOutput()
	return strings.TrimSpace(string(output)), err
}
