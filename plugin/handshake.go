package plugin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// ProtocolVersion is the version of proto/backend.proto that this package speaks. A host and a plugin must
// have a version in common. Adding calls and fields does not change the version. A plugin announces the
// additions that it supports in its Info.
const ProtocolVersion = 1

// Name is the name under which the backend is dispensed.
const Name = "backend"

// Handshake distinguishes a chord-plugin from other programs and keeps people from starting a plugin by
// hand. The cookie is not a secret and provides no security.
var Handshake = goplugin.HandshakeConfig{
	ProtocolVersion:  ProtocolVersion,
	MagicCookieKey:   "CHORD_PLUGIN",
	MagicCookieValue: "55d1f6de-ea7f-4f2b-a41b-a302bd94d8d9",
}

// NotAPluginText is the message that a plugin-only program prints when it is started by hand.
const NotAPluginText = `This program is a storage plugin. A host application starts and configures it
through github.com/hashicorp/go-plugin, so it cannot be run directly. In a Go
program, load it with plugin.Open from
github.com/chord-plugin/chord-plugin/plugin.
`

// Launched reports whether a host has started this process as its plugin.
func Launched() bool {
	return os.Getenv(Handshake.MagicCookieKey) == Handshake.MagicCookieValue
}

const (
	// maxMessageSize is the largest gRPC message, in bytes, that either side sends or accepts.
	maxMessageSize = 64 << 20
	// messageOverhead is the space reserved in a message for the key, numbers and framing. A value larger
	// than maxMessageSize minus messageOverhead cannot be served.
	messageOverhead = 1 << 20
	// maxCalls is the maximum number of concurrent calls from one host. Further calls wait in the host.
	maxCalls = 4096
	// maxWatches limits a client's concurrent calls of Watch and waiting calls of Changes, to leave capacity
	// for other calls. They are long-lived. Locks use up to admission.MaxLockWaits of them.
	maxWatches = maxCalls * 3 / 4

	// streamWindow and connWindow are the flow control windows of one call and of the whole connection. By
	// default gRPC grows its windows up to 16 MiB, and to size them it sends a ping with almost every
	// message. Each ping wakes both processes.
	streamWindow = 4 << 20
	connWindow   = 16 << 20
	// workers is the number of long-lived goroutines that execute calls, so that not every call has to grow
	// a fresh stack. A call that finds all of them busy gets its own goroutine.
	workers = 64
)

// serverOptions returns the plugin's gRPC options.
func serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxMessageSize),
		grpc.MaxSendMsgSize(maxMessageSize),
		grpc.MaxConcurrentStreams(maxCalls),
		grpc.InitialWindowSize(streamWindow),
		grpc.InitialConnWindowSize(connWindow),
		grpc.NumStreamWorkers(workers),
		grpc.ForceServerCodecV2(codec{}),
	}
}

// dialOptions returns the host's gRPC options.
func dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageSize), grpc.MaxCallSendMsgSize(maxMessageSize), grpc.ForceCodecV2(codec{})),
		grpc.WithInitialWindowSize(streamWindow),
		grpc.WithInitialConnWindowSize(connWindow),
		// An idle connection would be indistinguishable from a broken one.
		grpc.WithIdleTimeout(0),
	}
}

// pluginSet returns the plugins served in each protocol version.
func pluginSet(p *backendPlugin) map[int]goplugin.PluginSet {
	return map[int]goplugin.PluginSet{ProtocolVersion: {Name: p}}
}

// backendPlugin connects go-plugin to the generated code. A host uses the zero value.
type backendPlugin struct {
	goplugin.NetRPCUnsupportedPlugin
	service *service
}

// GRPCServer registers the service in the plugin's process.
func (p *backendPlugin) GRPCServer(_ *goplugin.GRPCBroker, server *grpc.Server) error {
	if p.service == nil {
		return errors.New("plugin: there is no service to register")
	}
	proto.RegisterBackendServer(server, p.service)
	proto.RegisterBundlerServer(server, p.service)
	proto.RegisterFeedServer(server, p.service)
	proto.RegisterFenceAdminServer(server, p.service)
	return nil
}

// GRPCClient returns a *link in the host's process.
func (p *backendPlugin) GRPCClient(exited context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	if conn == nil {
		return nil, fmt.Errorf("plugin: there is no connection to the plugin")
	}
	return &link{exited: exited, conn: conn}, nil
}

// link is the connection to a running plugin.
type link struct {
	// exited is done once the plugin's process has exited and been reaped.
	exited context.Context
	addr   net.Addr
	// conn carries the calls, and probes only those of the watchdog.
	conn, probes *grpc.ClientConn
}
