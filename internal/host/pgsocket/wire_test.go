package pgsocket

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

var startup = &pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "u"}}

// A client sends any messages.
type client struct {
	net.Conn
	t        *testing.T
	frontend *pgproto3.Frontend
}

func dial(t *testing.T, a *agent) *client {
	socket, err := a.dial(t.Context())
	require.NoError(t, err)
	return &client{socket, t, pgproto3.NewFrontend(socket, socket)}
}

func connect(t *testing.T, a *agent) *client {
	c := dial(t, a)
	require.Nil(t, c.request(startup))
	return c
}

func encode(msgs ...pgproto3.FrontendMessage) (out []byte) {
	for _, msg := range msgs {
		out, _ = msg.Encode(out)
	}
	return out
}

func (c *client) request(msgs ...pgproto3.FrontendMessage) *pgproto3.ErrorResponse {
	_, err := c.Write(encode(msgs...))
	require.NoError(c.t, err)
	return c.response()
}

// response reads until the server is ready or has closed the connection, and returns its error, if any.
func (c *client) response() (failure *pgproto3.ErrorResponse) {
	for {
		msg, err := c.frontend.Receive()
		if _, ready := msg.(*pgproto3.ReadyForQuery); ready || err != nil {
			return failure
		}
		if e, ok := msg.(*pgproto3.ErrorResponse); ok {
			failure = new(*e)
		}
	}
}

func header(kind byte, size uint32) []byte { return binary.BigEndian.AppendUint32([]byte{kind}, size) }

func TestSizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.OpenBao)
		limits := backend.DefaultLimits()
		for _, size := range []int{0, bufferSize, maxMessage + 1, limits.MaxValueSize} {
			value := bytes.Repeat([]byte("0123456"), size/7+1)[:size]
			require.NoError(t, s.Put(t.Context(), "key", value))
			got, found, err := s.Get(t.Context(), "key")
			require.NoError(t, err)
			require.True(t, found && bytes.Equal(value, got), size)
		}
		for _, size := range []int{limits.MaxValueSize + 1, 2 * limits.MaxValueSize} {
			require.ErrorContains(t, s.Put(t.Context(), "key", make([]byte, size)), "put failed due to value being too large")
		}

		longest := strings.Repeat("k", limits.MaxKeySize-len(testPrefix))
		require.NoError(t, s.Put(t.Context(), longest, nil))
		require.ErrorContains(t, s.Put(t.Context(), longest+"k", nil), "put failed due to key being too large")
		_, found, err := s.Get(t.Context(), longest+"k")
		require.NoError(t, err)
		require.False(t, found)
		require.Equal(t, 1, s.DB.Stats().OpenConnections, "no error has cost a connection")
	})
}

func TestMalformedMessagesGetAnErrorAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, newRing(t))
		began := time.Now()
		for name, input := range map[string][]byte{
			"unknown type":   header('?', 4),
			"short length":   header('Q', 3),
			"negative":       header('B', 1<<31),
			"long statement": header('P', 2*maxMessage),
			"invalid body":   append(header('B', 6), 0, 0),
		} {
			c := connect(t, a)
			_, err := c.Write(input)
			require.NoError(t, err)
			require.Equal(t, codeProtocol, c.response().Code, name)
		}
		c := dial(t, a)
		_, err := c.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
		require.NoError(t, err)
		require.Contains(t, c.response().Message, "not a database")
		require.Zero(t, time.Since(began))
	})
}

func TestAnnouncedSizesTakeNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, newRing(t))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 16 {
			_, err := connect(t, a).Write(header('B', uint32(backend.DefaultLimits().MaxValueSize)))
			require.NoError(t, err)
		}
		c := connect(t, a)
		_, err := c.Write(header('B', maxProtocolMessage))
		require.NoError(t, err)
		msg, err := c.frontend.Receive()
		require.NoError(t, err)
		require.Contains(t, msg.(*pgproto3.ErrorResponse).Message, "too large")
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(backend.DefaultLimits().MaxValueSize))
	})
}

func TestConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, newRing(t))
		for range a.cfg.MaxConns {
			dial(t, a)
		}
		synctest.Wait()
		require.Contains(t, dial(t, a).request(startup).Message, "lower max_parallel")
		sleep(t.Context(), startupTimeout+time.Second)
		connect(t, a)
	})
}

// conversation returns the messages with which a driver runs a statement.
func conversation(sql string, params ...string) []byte {
	bind := &pgproto3.Bind{PreparedStatement: "s", ResultFormatCodes: []int16{1}}
	for _, param := range params {
		bind.Parameters = append(bind.Parameters, []byte(param))
		bind.ParameterFormatCodes = append(bind.ParameterFormatCodes, 1)
	}
	return encode(
		&pgproto3.Parse{Name: "s", Query: sql}, &pgproto3.Describe{ObjectType: 'S', Name: "s"}, &pgproto3.Sync{},
		bind, &pgproto3.Describe{ObjectType: 'P'}, &pgproto3.Execute{}, &pgproto3.Sync{},
		&pgproto3.Close{ObjectType: 'S', Name: "s"}, &pgproto3.Sync{},
	)
}

// FuzzConnection checks that any input gets well-formed responses, ends, and leaves the socket usable.
func FuzzConnection(f *testing.F) {
	const eight = "\x00\x00\x00\x00\x00\x00\x00\x08"
	seeds, hello := fuzzseed.Of(f), encode(startup)
	seeds.Add(slices.Concat(encode(&pgproto3.SSLRequest{}), hello, conversation(hostsql.CheckVersion)))
	seeds.Add(slices.Concat(hello, conversation(hostsql.Put, "/", "/a/", "b", "c"), conversation(hostsql.Get, "/a/", "b")))
	seeds.Add(slices.Concat(hello, conversation(hostsql.Acquire, "id", hostkeys.ActiveLock, "v", eight), encode(&pgproto3.Terminate{})))
	seeds.Add(slices.Concat(hello, encode(&pgproto3.Query{String: hostsql.Begin}),
		conversation(hostsql.ListPage, "/", "a", eight), encode(&pgproto3.Query{String: hostsql.Commit})))
	f.Fuzz(func(t *testing.T, input []byte) {
		synctest.Test(t, func(t *testing.T) {
			a := startAgent(t, newRing(t))
			c := dial(t, a)
			go func() {
				_, _ = c.Write(input) // The server may close the connection first.
				sleep(t.Context(), time.Hour)
				_ = c.Close()
			}()
			output, _ := io.ReadAll(c)
			_ = c.Close()
			responses := pgproto3.NewFrontend(bytes.NewReader(bytes.TrimLeft(output, "N")), nil)
			var err error
			for err == nil {
				_, err = responses.Receive()
			}
			require.ErrorIs(t, err, io.ErrUnexpectedEOF)

			synctest.Wait()
			<-campaign(a, a.startHost(hostsql.Vault)).active
		})
	})
}
