package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// patroniTTL is the shortest TTL that Patroni accepts, in seconds. Patroni gives its session half of it,
// because Consul's sessions live for twice their TTL.
const patroniTTL = 20

// postgresUser runs PostgreSQL when the tests run as root, because PostgreSQL refuses to run as root.
const postgresUser = "postgres"

// patroniConfiguration is the format of a server's configuration. Its arguments are the server's name; the
// addresses of its API, its agent and PostgreSQL; the directories for data, sockets and binaries; and the
// TTL.
const patroniConfiguration = `
scope: demo
name: %[1]s
restapi: {listen: %[2]s, connect_address: %[2]s}
consul: {host: %[3]s, scheme: http}
bootstrap:
  dcs:
    ttl: %[8]d
    loop_wait: 4
    retry_timeout: 4
    postgresql: {parameters: {max_connections: 20, shared_buffers: 16MB, fsync: "off"}}
  initdb: [{encoding: UTF8}, {locale: C}, {auth: trust}]
postgresql:
  listen: %[4]s
  connect_address: %[4]s
  data_dir: %[5]s
  bin_dir: %[7]s
  authentication: {replication: {username: replicator, password: none}, superuser: {username: postgres, password: none}}
  parameters: {unix_socket_directories: %[6]s}
  pg_hba: ["local all all trust", "host all all 127.0.0.0/8 trust", "host replication all 127.0.0.0/8 trust"]
`

// A machine is a Patroni server, its PostgreSQL and all their child processes. They run in their own PID
// namespace, so they all die together, as on a machine that fails.
type machine struct {
	name string
	sql  string // PostgreSQL's listen address
	log  string
	run  *process.Process
	out  *os.File
	conn *pgx.Conn
}

// startMachine starts a server that keeps its data under dir and uses the agent at addr.
func startMachine(dir, name, addr string) (_ *machine, err error) {
	m := &machine{name: name, log: filepath.Join(dir, name+".log")}
	api, err := process.FreeAddr()
	if err != nil {
		return nil, err
	}
	if m.sql, err = process.FreeAddr(); err != nil {
		return nil, err
	}
	programs, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	if err != nil || len(programs) == 0 {
		return nil, errors.New("PostgreSQL is not installed; run make clients-test")
	}
	home := filepath.Join(dir, name)
	if err := os.Mkdir(home, 0o700); err != nil {
		return nil, err
	}
	file := filepath.Join(home, "patroni.yml")
	text := fmt.Sprintf(patroniConfiguration, name, api, addr, m.sql, filepath.Join(home, "data"), home, programs[len(programs)-1], patroniTTL)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return nil, err
	}
	as := []string{"--map-current-user"}
	command := []string{"patroni", file}
	if os.Geteuid() == 0 {
		if err := chownToPostgres(home, file); err != nil {
			return nil, err
		}
		as, command = nil, append([]string{"setpriv", "--reuid", postgresUser, "--regid", postgresUser, "--init-groups"}, command...)
	}
	if m.out, err = os.Create(m.log); err != nil {
		return nil, err
	}
	// The shell is the namespace's init process, and reaps orphaned processes.
	args := append(as, "--pid", "--fork", "--mount-proc", "sh", "-c", `"$@"; exit $?`, "sh")
	m.run, err = process.Start(process.Config{
		Path: "unshare", Args: append(args, command...), Out: m.out, Children: true,
		Env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "LC_ALL=C.UTF-8"},
	})
	return m, err
}

// chownToPostgres makes postgresUser the owner of all paths.
func chownToPostgres(paths ...string) error {
	u, err := user.Lookup(postgresUser)
	if err != nil {
		return err
	}
	uid, _ := strconv.Atoi(u.Uid) // always numeric on systems that have namespaces
	gid, _ := strconv.Atoi(u.Gid)
	for _, path := range paths {
		if err := os.Chown(path, uid, gid); err != nil {
			return err
		}
	}
	return nil
}

// fail kills every process on the machine at once.
func (m *machine) fail() error {
	if m.run == nil {
		return nil
	}
	run := m.run
	m.run = nil
	return errors.Join(run.Close(), m.out.Close())
}

// primary reports whether the machine's PostgreSQL currently accepts writes.
func (m *machine) primary(ctx context.Context) bool {
	if m.conn == nil || m.conn.IsClosed() {
		conn, err := pgx.Connect(ctx, "postgres://postgres@"+m.sql+"/postgres?sslmode=disable")
		if err != nil {
			return false
		}
		m.conn = conn
	}
	standby := true
	err := m.conn.QueryRow(ctx, "select pg_is_in_recovery()").Scan(&standby)
	return err == nil && !standby
}

// logTail returns the last lines that Patroni and PostgreSQL logged.
func (m *machine) logTail() string {
	text, err := exec.Command("tail", "-n", "40", m.log).CombinedOutput()
	if err != nil {
		return err.Error()
	}
	return m.name + " logged:\n" + strings.TrimSpace(string(text))
}
