package drivers

import (
	"context"
	"database/sql"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	pgx4 "github.com/jackc/pgx/v4"
	stdlib4 "github.com/jackc/pgx/v4/stdlib"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/socketring"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// patience only ends a hang.
const patience = time.Minute

var agentBinary string

func TestMain(m *testing.M) {
	testbinary.Main(m, "../../..", func(dir string) { agentBinary = filepath.Join(dir, "chord-plugin") }, "./cmd/chord-plugin")
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// A driver opens a pool.
type driver func(t *testing.T, url string, dial dialFunc) *sql.DB

func version4(t *testing.T, url string, dial dialFunc) *sql.DB {
	cfg, err := pgx4.ParseConfig(url)
	require.NoError(t, err)
	cfg.DialFunc = dial
	return stdlib4.OpenDB(*cfg)
}

func version5With(change func(*pgx.ConnConfig)) driver {
	return func(t *testing.T, url string, dial dialFunc) *sql.DB {
		cfg, err := pgx.ParseConfig(url)
		require.NoError(t, err)
		cfg.DialFunc = dial
		change(cfg)
		return stdlib.OpenDB(*cfg)
	}
}

var (
	version5 = version5With(func(*pgx.ConnConfig) {})
	// patient asks to cancel a statement, and still reads its answer.
	patient = version5With(func(cfg *pgx.ConnConfig) {
		cfg.BuildContextWatcherHandler = func(c *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: c, DeadlineDelay: patience}
		}
	})
	// unknown does not name its statements, so the agent cannot recognize it.
	unknown = version5With(func(cfg *pgx.ConnConfig) { cfg.DefaultQueryExecMode = pgx.QueryExecModeDescribeExec })
)

// A host is an active server with an agent of its own.
type host struct {
	*testing.T
	db    *sql.DB
	agent *cluster.Member
	ring  backend.Backend
	// deposed is closed when a renewal fails.
	deposed chan struct{}
}

func startHost(t *testing.T, open driver, dial dialFunc) *host {
	dir, err := os.MkdirTemp("", "drivers-") // The name of t.TempDir can be too long for a socket.
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	ring, err := socketring.New(cluster.Config{Binary: agentBinary, Dir: dir, Members: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	require.NoError(t, ring.Start(t.Context()))

	h := &host{T: t, agent: ring.Members[0], deposed: make(chan struct{})}
	h.ring, err = h.agent.Client()
	require.NoError(t, err)
	h.db = open(t, "sslmode=disable host="+socketring.Dir(h.agent), dial)
	t.Cleanup(func() {
		_ = h.agent.Kill() // It would wait for the host to step down.
		_ = h.db.Close()
		_ = h.ring.Close()
	})
	h.await("the lock", func() bool { return h.sendLock(hostsql.Acquire) })
	go func() {
		defer close(h.deposed)
		for h.sendLock(hostsql.Renew) { // The agent delays each answer.
		}
	}()
	return h
}

func (h *host) await(what string, condition func() bool) {
	h.Helper()
	require.Eventually(h, condition, patience, 10*time.Millisecond, "waiting for %s", what)
}

func (h *host) sendLock(statement string) bool {
	r, err := h.db.ExecContext(h.Context(), statement, "identity", "core/lock", "value", 15)
	if err != nil {
		return false
	}
	n, _ := r.RowsAffected()
	return n == 1
}

func (h *host) put(ctx context.Context, key, value string) error {
	_, err := h.db.ExecContext(ctx, hostsql.Put, "", "/", key, []byte(value))
	return err
}

// get and stored return the value of a key as the host reads it and as the ring has it, or "".
func (h *host) get(key string) (value string) {
	if err := h.db.QueryRow(hostsql.Get, "/", key).Scan(&value); err != sql.ErrNoRows {
		require.NoError(h, err)
	}
	return value
}

func (h *host) stored(key string) string {
	e, err := h.ring.Get(h.Context(), key, backend.GetOptions{})
	require.NoError(h, err)
	if e == nil {
		return ""
	}
	return string(e.Value)
}
