package server

import (
	"io"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
)

// errorLog receives the messages of net/http.
type errorLog struct{ log hclog.Logger }

// Write logs a warning, unless a caller has merely hung up before a TLS handshake was complete, as every TCP health
// check does.
func (l errorLog) Write(line []byte) (int, error) {
	text, level := strings.TrimSpace(string(line)), hclog.Warn
	hungUp := strings.HasSuffix(text, ": "+io.EOF.Error()) || strings.HasSuffix(text, syscall.ECONNRESET.Error())
	if hungUp && strings.HasPrefix(text, "http: TLS handshake error") {
		level = hclog.Debug
	}
	l.log.Log(level, text)
	return len(line), nil
}
