package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup/s3"
	"github.com/chord-plugin/chord-plugin/internal/base/logfields"
	"github.com/chord-plugin/chord-plugin/plugin"
)

func newPlugin(s *streams) *command {
	c := newCommand(s, "plugin", "", "Explain how a host loads this program as a plugin")
	c.text = plugin.NotAPluginText
	c.run = func(context.Context, []string) error {
		return usagef("%s", strings.TrimSpace(plugin.NotAPluginText))
	}
	return c
}

// failureNotice is how long a plugin whose node has failed keeps answering its host with the reason.
const failureNotice = time.Second

// reportFailure sends an error to ended if the node fails.
func reportFailure(n *agent.Node, ended chan<- error) {
	<-n.Done()
	if err := n.Err(); err != nil {
		time.AfterFunc(failureNotice, func() { ended <- fmt.Errorf("node failed: %w", err) })
	}
}

// servePlugin serves the host that started this process, and returns the exit code. Like an agent, the process exits
// if its node fails. The host then starts another, which serves once the cause is gone.
func servePlugin(stderr io.Writer) int {
	log := agent.NewLogWriter(stderr)
	defer log.Flush()
	// The host's logger decides which lines are printed.
	logger := logfields.AsText(hclog.New(&hclog.LoggerOptions{Name: "chord-plugin", Level: hclog.Info, Output: log, JSONFormat: true}))
	ended := make(chan error, 2) // by Serve, or by the node's failure
	config := plugin.ServeConfig{
		Logger: logger, Version: version, LinesUp: true,
		Open: func(ctx context.Context, given map[string]string) (backend.Backend, ringadmin.Admin, error) {
			n, err := agent.OpenPlugin(ctx, given, os.Environ(), s3.Open, log, logger, version)
			if err != nil {
				return nil, nil, err
			}
			go reportFailure(n, ended)
			return n.ForHost(), n, nil
		},
	}
	go func() { ended <- plugin.Serve(config) }()
	if err := <-ended; err != nil {
		oneLine := strings.NewReplacer("\n", "; ") // The host quotes only the last line in its errors.
		fmt.Fprintf(log, "chord-plugin: %s\n", oneLine.Replace(err.Error()))
		return exitFailed
	}
	return exitDone
}
