package plugin

import (
	"context"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// logTo returns a logger for go-plugin that passes its entries on to log, from the given level upward.
func logTo(log *slog.Logger, least hclog.Level) hclog.Logger {
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{
		Level:   least, // go-plugin drops the plugin's entries below this level.
		Output:  io.Discard,
		Exclude: func(hclog.Level, string, ...any) bool { return true }, // Only the sink formats an entry.
	})
	logger.RegisterSink(slogSink{log, least})
	return logger
}

var slogLevels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug - 4,
	hclog.Debug: slog.LevelDebug,
	hclog.Info:  slog.LevelInfo,
	hclog.Warn:  slog.LevelWarn,
	hclog.Error: slog.LevelError,
}

type slogSink struct {
	log   *slog.Logger
	least hclog.Level
}

// Accept implements hclog.SinkAdapter. It leaves out the logger's name, which is only that of the binary.
func (s slogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	if level >= s.least {
		s.log.Log(context.Background(), slogLevels[level], msg, args...)
	}
}
