package plugin

import (
	"context"
	"net"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/internal/socket"
)

// go-plugin lets nobody at the connections of its listener, and so they can not be socket.Direct,
// which saves a sixth of a get. Hence a host names a second socket, at which the plugin runs the same
// server with the same TLS.

// socketVariable has its path. Released plugins take all that begins with CHORD_ for a setting.
const socketVariable = "PLUGIN_CHORD_SOCKET"

// secondSocket is that path in a host's directory. It is shorter than the one of go-plugin.
func secondSocket(dir string) string { return filepath.Join(dir, "calls") }

// serveSecond has a server, whose services are all registered, serve at the second socket too, if
// the host names one. stop closes and removes it.
func serveSecond(server *grpc.Server, logger hclog.Logger) (stop func()) {
	path := os.Getenv(socketVariable)
	if path == "" {
		return func() {}
	}
	l, err := socket.Listen("unix", path)
	if err != nil {
		logger.Warn("calls go through go-plugin's socket, which is slower", "error", err)
		return func() {}
	}
	go func() { _ = server.Serve(l) }() // it ends with the listener; a host that is connected stays so
	return func() { _ = l.Close() }     // a server that was stopped has closed it
}

// dialPlugin connects to a plugin's second socket, or where it has none to the address that it has announced.
func dialPlugin(ctx context.Context, second string, announced net.Addr) (net.Conn, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", second)
	if err != nil {
		c, err = d.DialContext(ctx, announced.Network(), announced.String())
	}
	if err != nil {
		return nil, err
	}
	return socket.Direct(c), nil
}
