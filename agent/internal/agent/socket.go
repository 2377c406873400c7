package agent

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"

	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

// socketName is the name of the API's socket in a data directory.
const socketName = "api.sock"

// SocketAddr returns the address at which a member serves the HTTP API to the owner of its data directory.
func SocketAddr(dataDir string) string { return unixsock.Scheme + filepath.Join(dataDir, socketName) }

// orSocket makes http_addr accept unix:///PATH in addition to what k accepts.
func orSocket(k kind) kind {
	k.allowed += "; unix:///PATH for a unix socket"
	set := k.set
	k.set = func(c *Config, v string) error {
		c.httpSocket = ""
		if !strings.HasPrefix(v, "unix:/") {
			return set(c, v)
		}
		path, ok := strings.CutPrefix(v, unixsock.Scheme)
		if !ok || !filepath.IsAbs(path) || strings.HasSuffix(path, "/") || strings.ContainsFunc(path, unicode.IsControl) {
			return errors.New("a socket needs the absolute path of a file, as in unix:///run/chord/http.sock")
		}
		c.httpAddr, c.httpSocket = "", filepath.Clean(path)
		return nil
	}
	return k
}

// listenHTTP returns the listener of http_addr, or nil if that is empty.
func (c *Config) listenHTTP() (net.Listener, error) {
	if c.httpAddr != "" {
		l, err := net.Listen("tcp", c.names.listenAddr(c.httpAddr))
		if err != nil {
			return nil, c.explainListen(err)
		}
		return l, nil
	}
	if c.httpSocket == "" {
		return nil, nil
	}
	var l net.Listener
	var err error
	if c.inDataDir(c.httpSocket) {
		err = fmt.Errorf("the path is in the data directory, where the member already serves %s to its owner; choose a path outside it", socketName)
	} else {
		l, err = unixsock.Listen(c.httpSocket)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is %s%s: %w", c.source("http_addr"), unixsock.Scheme, c.httpSocket, err)
	}
	if c.httpSocketGroup != "" {
		if err := setGroup(c.httpSocket, c.httpSocketGroup); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", c.label("http_socket_group"), err), l.Close())
		}
	}
	return l, nil
}

// inDataDir reports whether an absolute path leads into the data directory.
func (c *Config) inDataDir(path string) bool {
	dir, err := filepath.Abs(c.node.DataDir)
	if c.node.DataDir == "" || err != nil {
		return false
	}
	return strings.HasPrefix(path, dir+"/") || sameFile(filepath.Dir(path), dir)
}

// lookupGroup returns the ID of the group with the given name or ID.
func lookupGroup(group string) (int, error) {
	id := group
	if found, err := user.LookupGroup(group); err == nil {
		id = found.Gid
	}
	gid, err := strconv.ParseUint(id, 10, 31)
	if err != nil {
		return 0, fmt.Errorf("cannot find the group %q; create it, or specify its numeric ID", group)
	}
	return int(gid), nil
}

// setGroup gives a file to the group with the given name or ID.
func setGroup(path, group string) error {
	gid, err := lookupGroup(group)
	if err != nil {
		return err
	}
	if err := os.Lchown(path, -1, gid); err != nil {
		return fmt.Errorf("%w; add the node's user to the group %s, under systemd with SupplementaryGroups", err, group)
	}
	return nil
}

// sameFile reports whether two paths lead to one existing file, for example through a symbolic link.
func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// usePluginDir lets a member in memory serve the API in the directory of its plugin's sockets. It declines one that the
// host may share among plugins.
func (c *Config) usePluginDir(dir string) {
	if c.node.Memory && unixsock.IsPluginDir(dir, os.Geteuid()) {
		c.pluginDir = dir
	}
}

// serveSocket serves the API in the data directory, or in pluginDir. The node must be running: its lock on the data directory
// proves that an existing socket is stale. A member whose disk cannot hold a socket still has to store its keys.
func (n *Node) serveSocket(dataDir string) {
	n.keepListening(optionalListener{
		what:   "the socket in the data directory",
		remedy: "Commands cannot use -data-dir meanwhile; set http_addr to reach this member",
		listen: func() (net.Listener, error) { return unixsock.ListenOwner(filepath.Join(dataDir, socketName)) },
		serve:  n.serveOwner,
	})
}

// serveOwner starts the socket's server when the first command connects.
func (n *Node) serveOwner(l net.Listener) error {
	first, err := l.Accept() // If this fails, the server retries or reports the error.
	if err != nil && n.ctx.Err() != nil {
		return err
	}
	server, limited := n.api.newServer(&startedListener{Listener: l, first: first}, n.conns.socket, false)
	if server != nil {
		return server.Serve(limited)
	}
	if first != nil {
		first.Close() // The node is stopping.
	}
	return http.ErrServerClosed
}

// startedListener is a listener whose first connection has already been accepted.
type startedListener struct {
	net.Listener
	first net.Conn
}

func (l *startedListener) Accept() (net.Conn, error) {
	if first := l.first; first != nil {
		l.first = nil
		return first, nil
	}
	return l.Listener.Accept()
}
