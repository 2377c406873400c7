package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
	"github.com/chord-plugin/chord-plugin/internal/host/activehost"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const (
	// defaultPostgresName is the file that a host's driver looks for in the directory that connection_url names.
	defaultPostgresName = ".s.PGSQL.5432"
	// maxPostgresPath is the longest path to which that driver can connect.
	maxPostgresPath = 103
	// clusterPoll is how often a node looks up the active servers, and idleClusterPoll how often if it knows of none.
	clusterPoll     = 2 * time.Second
	idleClusterPoll = 10 * time.Second
	// confirmTimeout is how long status waits for a lookup of its own.
	confirmTimeout = 250 * time.Millisecond
	// migrationSource is the source of the problems that a lookup finds.
	migrationSource = "migration"
)

// postgresName matches the socket of a port.
var postgresName = regexp.MustCompile(`^\.s\.PGSQL\.[1-9][0-9]{0,4}$`)

// postgresSettings are the settings that begin with postgres_.
type postgresSettings struct {
	socket, group, prefix string
	mirrorMemory          int
	mirrorDir             string
	sessionTTL            time.Duration
}

func postgresSocket() kind {
	k := path(func(c *Config) *string { return &c.postgres.socket })
	k.allowed = "an absolute path that ends in " + defaultPostgresName
	set := k.set
	k.set = func(c *Config, v string) error {
		if err := set(c, v); err != nil {
			return err
		}
		switch {
		case !filepath.IsAbs(v):
			return errInvalidValue
		case !postgresName.MatchString(filepath.Base(v)) || strings.HasSuffix(v, "/"):
			if strings.ContainsAny(filepath.Base(v), ".") { // It is meant as a file, not as the directory.
				v = filepath.Dir(filepath.Clean(v))
			}
			return fmt.Errorf("the server looks for no other name, so use %s", filepath.Join(v, defaultPostgresName))
		case !isPort(filepath.Ext(v)[1:]):
			return errors.New("the name must end in a port, from 1 to 65535")
		case len(v) > maxPostgresPath:
			return fmt.Errorf("the server cannot connect to a path of more than %d bytes", maxPostgresPath)
		}
		return nil
	}
	return k
}

func isPort(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil
}

func postgresPrefix() kind {
	k := name(func(c *Config) *string { return &c.postgres.prefix })
	k.allowed = "a folder, such as vault/, of " + k.allowed
	set := k.set
	k.set = func(c *Config, v string) error {
		if err := set(c, v); err != nil {
			return err
		}
		if strings.HasPrefix(v, "/") || !strings.HasSuffix(v, "/") {
			return errors.New("a folder ends with a slash, and does not begin with one")
		}
		return nil
	}
	return k
}

func postgresSessionTTL() kind {
	return kind{allowed: "3s to 24h", set: func(c *Config, v string) error {
		d, err := time.ParseDuration(v)
		if err != nil || d < backend.MinFencedTTL || d > backend.MaxTTL {
			return errInvalidValue
		}
		c.postgres.sessionTTL = d
		return nil
	}}
}

// checkPostgres rejects settings of the PostgreSQL socket that would have no effect.
func (c *Config) checkPostgres() error {
	for _, s := range Settings {
		switch {
		case !strings.HasPrefix(s.Key, "postgres_") || !c.given(s.Key):
		case c.place != Standalone:
			return fmt.Errorf("%s: only for an agent, since this node already has a host; remove it", c.label(s.Key))
		case c.postgres.socket == "":
			return fmt.Errorf("%s: requires postgres_socket; set that too, or remove it", c.label(s.Key))
		}
	}
	if c.postgres.mirrorDir == "" || c.validating { // CheckDir creates a file.
		return nil
	}
	if err := mirror.CheckDir(c.postgres.mirrorDir); err != nil {
		return fmt.Errorf("%s: expected a directory in which the agent can create files: %w", c.label("postgres_mirror_dir"), err)
	}
	return nil
}

// ListenPostgres returns the listener of postgres_socket, or nil if that is not set.
func (c *Config) ListenPostgres() (net.Listener, error) {
	p := c.postgres
	if p.socket == "" {
		return nil, nil
	}
	l, err := c.listenInDir(p.socket)
	if err != nil {
		return nil, fmt.Errorf("%s is %s: %w", c.source("postgres_socket"), p.socket, err)
	}
	if p.group == "" {
		return l, nil
	}
	if err := setGroup(p.socket, p.group); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", c.label("postgres_socket_group"), err), l.Close())
	}
	return l, nil
}

// listenInDir creates a socket, and its directory if that is missing. The socket's own permissions decide who gets in.
func (c *Config) listenInDir(socket string) (net.Listener, error) {
	dir := filepath.Dir(socket)
	if c.inDataDir(socket) {
		return nil, errors.New("the path is in the data directory, which only the agent may enter; choose a path outside it")
	}
	err := os.Mkdir(dir, 0o755)
	if err == nil {
		err = os.Chmod(dir, 0o755) // The umask may have removed too much.
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("%w; create the directory, and let the agent write to it", err)
	}
	return unixsock.Listen(socket)
}

// PostgresPrefix returns the setting postgres_prefix.
func (c *Config) PostgresPrefix() string { return c.postgres.prefix }

// PostgresMirrorMemory returns the setting postgres_mirror_memory, in bytes.
func (c *Config) PostgresMirrorMemory() int { return c.postgres.mirrorMemory }

// PostgresLocks returns the TTLs of the active server's lock and of its short lock, which is 0 if there is none.
// killable says whether the kernel can end the agent if it hangs, without which a short lock is unsafe.
func (c *Config) PostgresLocks(killable bool) (long, short time.Duration) {
	switch ttl := c.postgres.sessionTTL; {
	case ttl >= backend.MinTTL:
		return ttl, 0
	case killable:
		return backend.MinTTL, ttl
	case c.given("postgres_session_ttl"):
		return ttl, 0
	}
	return backend.MinTTL, 0
}

// PostgresStanza returns the settings of the socket's mirror, and the TTL of its lock, as keys of a storage stanza.
func (c *Config) PostgresStanza(ttl time.Duration) map[string]string {
	stanza := map[string]string{
		"mirror_memory": strconv.Itoa(c.postgres.mirrorMemory),
		"session_ttl":   ttl.String(),
	}
	if dir := cmp.Or(c.postgres.mirrorDir, c.node.DataDir); dir != "" {
		stanza["mirror_dir"] = dir
	}
	return stanza
}

// PostgresConns returns how many connections the PostgreSQL socket may have open.
func (n *Node) PostgresConns() int { return n.conns.postgres }

// A HostReporter describes the server on the PostgreSQL socket.
type HostReporter func() (ringadmin.HostStatus, []problem.Problem)

// ReportHost adds the server on the PostgreSQL socket to the node's status.
func (n *Node) ReportHost(r HostReporter) { n.hostReporter.Store(&r) }

// addHosts adds the node's own server, and the active ones, to its status.
func (n *Node) addHosts(status *ringadmin.Status) {
	status.HostClusters = n.hostClusters.Load()
	if report := n.hostReporter.Load(); report != nil {
		host, _ := (*report)()
		status.Host = &host
	}
}

// diagnoseHost reports a server that is stopped, sealed or left on its old storage, once the ring has its cluster's data.
func (n *Node) diagnoseHost(machine string, host ringadmin.HostStatus) []problem.Problem {
	clusters := n.hostClusters.Load()
	if host.State == ringadmin.HostActive || host.State == ringadmin.HostStandby || clusters == nil {
		return nil
	}
	const (
		start  = "Start its server, and check that the storage stanza names this socket"
		unseal = "If it is sealed, unseal it, or restart it for auto-unseal. After a step-down or a restart of its agent, wait 10 s"
	)
	i := slices.IndexFunc(*clusters, func(c ringadmin.HostCluster) bool { return c.Prefix == host.Prefix })
	if i < 0 {
		return nil
	}
	var found problem.Problem
	switch active, connected := (*clusters)[i].Active, host.State == ringadmin.HostConnected; {
	case active && connected:
		found = problem.ServerNotReady.New("the server at %q does not ask for the lock, so it could not take over. %s", machine, unseal)
	case active:
		found = problem.ServerAbsent.New("no server is connected to %s at %q, so that machine could not take over. %s. "+
			"If the machine has no server, remove the postgres settings", host.Socket, machine, start)
	case connected:
		found = problem.NoServer.New("no server is active, and the one at %q does not ask for the lock. %s", machine, unseal)
	default:
		found = problem.NoServer.New("no server is active, and none is connected to %s at %q. %s. "+
			"Ignore this while the ring only has the data of a rehearsal", host.Socket, machine, start)
	}
	return []problem.Problem{found}
}

// diagnoseClusters reports the clusters without an active server at a node that has no server of its own, such as a
// member beside sidecars.
func (n *Node) diagnoseClusters() (all []problem.Problem) {
	clusters := n.hostClusters.Load()
	if clusters == nil {
		return nil
	}
	for _, c := range *clusters {
		if !c.Active {
			all = append(all, problem.NoServer.About(c.Prefix, "no server is active in the cluster with the prefix %q. "+
				"Start and unseal its servers, and check that their storage stanzas name a socket. If it is retired, delete its keys", c.Prefix))
		}
	}
	return all
}

// followHosts keeps the clusters and their migrations current until the node is closed. Health must not wait for the ring.
func (n *Node) followHosts() {
	select {
	case <-n.Ready():
	case <-n.ctx.Done():
	}
	for n.ctx.Err() == nil {
		if err := n.lookUpHosts(n.ctx, clusterPoll); err != nil { // Status reports an unavailable ring anyway.
			n.hostsKnown.Store(false)
			n.hostClusters.Store(nil)
			n.problems.Put(migrationSource)
		}
		pause := clusterPoll
		if n.hostClusters.Load() == nil && !n.problems.Has(migrationSource) && len(n.hostPrefixes) == 0 {
			pause = idleClusterPoll
		}
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
		}
	}
}

// lacksOwnCluster reports whether the node has a socket, and cannot tell yet whether a server should be using it.
func (n *Node) lacksOwnCluster() bool { return len(n.hostPrefixes) > 0 && !n.hostsKnown.Load() }

// lacksActiveServer reports whether the last lookup has found a cluster without an active server.
func (n *Node) lacksActiveServer() bool {
	clusters := n.hostClusters.Load()
	return clusters != nil && slices.ContainsFunc(*clusters, func(c ringadmin.HostCluster) bool { return !c.Active })
}

// confirmHosts repeats the last lookup if that has failed, or found no active server, or a migration. An operator who has
// just unsealed a server would otherwise be told that none is active.
func (n *Node) confirmHosts(ctx context.Context) {
	if n.lacksActiveServer() || n.lacksOwnCluster() || n.problems.Has(migrationSource) {
		_ = n.lookUpHosts(ctx, confirmTimeout) // The last result stays.
	}
}

// lookUpHosts updates the clusters and the problems of their migrations.
func (n *Node) lookUpHosts(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	clusters, err := activehost.Clusters(ctx, n.Instance, n.hostPrefixes...)
	if err != nil {
		return err
	}
	migrations, err := activehost.Migrations(ctx, n.Instance, n.hostPrefixes...)
	if err != nil {
		return err
	}
	n.problems.Put(migrationSource, migrations...)
	if len(clusters) > 0 {
		n.hostClusters.Store(&clusters)
	} else {
		n.hostClusters.Store(nil)
	}
	n.hostsKnown.Store(true)
	return nil
}
