package logfields

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

type peer struct{ Name, Addr string }

func (p peer) String() string { return p.Name + "@" + p.Addr }

func TestPluginLineInHostLog(t *testing.T) {
	var wire, out bytes.Buffer
	plugin := AsText(hclog.New(&hclog.LoggerOptions{Output: &wire, JSONFormat: true, DisableTime: true}))
	plugin.Debug("below the level")
	plugin.Named("mesh").With("peer", peer{"a", "b"}).Warn("slow", "took", time.Millisecond, "index", uint64(math.MaxUint64), "keys", 1000000,
		"down", []peer{{"c", "d"}, {"e", "f"}}, "ip", net.IPv4(127, 0, 0, 1), "error", errors.New("late"), "ratio", math.Inf(1), "none", (*peer)(nil), "ok", true)

	var line map[string]any // as go-plugin decodes it
	require.NoError(t, json.Unmarshal(wire.Bytes(), &line))
	delete(line, "@level")
	delete(line, "@message")
	args := []any{"timestamp", time.Now()}
	for name, value := range line {
		args = append(args, name, value)
	}
	Sorted(hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true})).Named("plugin").Warn("slow", args...)
	require.Equal(t, `[WARN]  plugin: slow: @module=mesh down="[c@d, e@f]" error=late index=18446744073709551615 ip=127.0.0.1 keys=1000000 none=<nil> ok=true peer=a@b ratio="+Inf" took=1ms`+"\n", out.String())
}

func TestSinkReceivesLinesBelowLevel(t *testing.T) {
	var out bytes.Buffer
	host := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Warn})
	host.RegisterSink(hclog.NewSinkAdapter(&hclog.LoggerOptions{Output: &out, Level: hclog.Debug}))
	Sorted(host).Named("plugin").Debug("detail", "b", 1, "a", 2)
	require.Contains(t, out.String(), "detail: a=2 b=1")
}
