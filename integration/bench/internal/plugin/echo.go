package plugin

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// The echo is the smallest possible plugin: it receives bytes and returns bytes. Both sides use go-plugin's
// default settings.

const (
	echoName    = "echo"
	echoService = "chordplugin.bench.Echo"
	// indexSize is the size in bytes of the response to a put, the same as a modify index.
	indexSize = 8
)

var echoHandshake = goplugin.HandshakeConfig{
	ProtocolVersion: 1, MagicCookieKey: "CHORD_BENCH_ECHO", MagicCookieValue: "0fdbb6a9-43e4-4b6a-9b0e-1f6b1f9c7f0e",
}

// isEchoProcess reports whether this process was started as the echo.
func isEchoProcess() bool {
	return os.Getenv(echoHandshake.MagicCookieKey) == echoHandshake.MagicCookieValue
}

// serveEcho is the main function of the echo.
func serveEcho() {
	goplugin.Serve(&goplugin.ServeConfig{
		HandshakeConfig: echoHandshake,
		Plugins:         goplugin.PluginSet{echoName: &echoPlugin{}},
		Logger:          hclog.New(&hclog.LoggerOptions{Level: hclog.Error, Output: os.Stderr, JSONFormat: true}),
		GRPCServer:      goplugin.DefaultGRPCServer,
	})
}

// echoServer responds to Put with indexSize bytes, and to Get with the last value that was put.
type echoServer struct {
	last  atomic.Pointer[[]byte]
	index [indexSize]byte
}

func (e *echoServer) put(in *wrapperspb.BytesValue) *wrapperspb.BytesValue {
	value := in.GetValue()
	e.last.Store(&value)
	return wrapperspb.Bytes(e.index[:])
}

func (e *echoServer) get(*wrapperspb.BytesValue) *wrapperspb.BytesValue {
	return wrapperspb.Bytes(*e.last.Load())
}

// echoPlugin adapts the echo to go-plugin.
type echoPlugin struct {
	goplugin.NetRPCUnsupportedPlugin
}

func (*echoPlugin) GRPCServer(_ *goplugin.GRPCBroker, server *grpc.Server) error {
	e := &echoServer{}
	e.last.Store(&[]byte{})
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: echoService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{echoMethod("Get", e.get), echoMethod("Put", e.put)},
	}, e)
	return nil
}

func echoMethod(name string, handle func(*wrapperspb.BytesValue) *wrapperspb.BytesValue) grpc.MethodDesc {
	return grpc.MethodDesc{MethodName: name, Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		in := &wrapperspb.BytesValue{}
		if err := decode(in); err != nil {
			return nil, err
		}
		return handle(in), nil
	}}
}

func (*echoPlugin) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return conn, nil
}

// openEcho starts another instance of this program as the echo.
func openEcho() (_ *target, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self)
	client := goplugin.NewClient(&goplugin.ClientConfig{
		HandshakeConfig:  echoHandshake,
		Plugins:          goplugin.PluginSet{echoName: &echoPlugin{}},
		Cmd:              cmd,
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC},
		AutoMTLS:         true,
		SkipHostEnv:      true,
		Logger:           hclog.NewNullLogger(),
	})
	defer func() {
		if err != nil {
			client.Kill()
		}
	}()
	protocol, err := client.Client()
	if err != nil {
		return nil, fmt.Errorf("start the echo: %w", err)
	}
	raw, err := protocol.Dispense(echoName)
	if err != nil {
		return nil, fmt.Errorf("connect to the echo: %w", err)
	}
	conn, ok := raw.(*grpc.ClientConn)
	if !ok {
		return nil, errors.New("the echo plugin did not return a gRPC connection")
	}
	call := func(ctx context.Context, method string, in []byte) ([]byte, error) {
		out := &wrapperspb.BytesValue{}
		err := conn.Invoke(ctx, "/"+echoService+"/"+method, wrapperspb.Bytes(in), out)
		return out.GetValue(), err
	}
	return &target{
		name: "echo", pids: []int{cmd.Process.Pid},
		get: func(ctx context.Context, key string) ([]byte, error) { return call(ctx, "Get", []byte(key)) },
		put: func(ctx context.Context, _ string, value []byte) error {
			_, err := call(ctx, "Put", value)
			return err
		},
		close: func() error {
			client.Kill()
			return nil
		},
	}, nil
}
