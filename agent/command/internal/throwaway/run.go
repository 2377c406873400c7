package throwaway

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/pgsocket"
)

const (
	storageSocket, serverSocket = ".s.PGSQL.5432", "api.sock"
	// serverHost is the host in the requests to the server's socket.
	serverHost = "localhost"
	// maxConns exceeds the default pool of both hosts.
	maxConns  = 256
	startPoll = 50 * time.Millisecond
	// maxLogLine is the length of the longest line of the server's output that is passed on.
	maxLogLine = 64 << 20
	// auditFailure is in the message with which both hosts give up becoming active, before they try again.
	auditFailure = "failed to setup audit table"
)

// endOfTerm matches what both hosts log when catchUp has ended their term.
var endOfTerm = regexp.MustCompile(`core: (?:leadership lost|clearing leader advertisement failed)`)

// ErrAudit is the error of a server that cannot become active without its audit devices.
var ErrAudit = errors.New("the server cannot use the cluster's audit devices")

// Options say how to run a throw-away server.
type Options struct {
	Server  *Server
	Storage *Storage
	// Listener gets the operator's requests. Run closes it.
	Listener    net.Listener
	AllowWrites bool
	// Log gets the server's warnings, and the records of an audit device that writes to standard output.
	Log io.Writer
	// Ready is called once the server answers requests, or waits for its unseal keys. The address ends in a secret.
	Ready func(address string, sealed bool) error
}

// Run runs a server until ctx ends, and then returns the cause. Nothing remains of the server, even if this process is killed.
func Run(ctx context.Context, o Options) error {
	defer o.Listener.Close() // It may have been closed already.
	dir, err := newWorkDir(o.Server.Account)
	if err != nil {
		return err
	}
	defer dir.close()
	configs, err := o.writeConfigs(dir)
	if err != nil {
		return err
	}
	storage, err := o.serveStorage(dir)
	if err != nil {
		return err
	}
	defer storage.Close()

	var running sync.WaitGroup
	defer running.Wait()
	defer dir.close() // The storage would otherwise wait for the server to step down.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wait, err := o.start(dir, configs, cancel)
	if err != nil {
		return fmt.Errorf("start %s: %w", o.Server.Program, err)
	}
	running.Go(func() { cancel(fmt.Errorf("the server has ended: %w", wait())) })

	toServer := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", filepath.Join(dir.path, serverSocket))
	}}
	defer toServer.CloseIdleConnections()
	sealed, err := awaitServer(ctx, &http.Client{Transport: toServer})
	if err != nil {
		return context.Cause(ctx)
	}
	for _, config := range configs {
		_ = os.Remove(config) // It may have the seal's credentials. At worst, it goes with the directory.
	}
	secret := rand.Text()
	proxy := &http.Server{Handler: behindSecret(secret, newProxy(toServer, o.Storage, o.AllowWrites, o.Log)), ReadHeaderTimeout: time.Minute}
	defer proxy.Close() // only reports the listener's error
	running.Go(func() { cancel(proxy.Serve(o.Listener)) })
	if err := o.Ready("http://"+o.Listener.Addr().String()+"/"+secret, sealed); err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// writeConfigs writes the server's configuration files, and returns their paths.
func (o Options) writeConfigs(dir *workDir) (paths []string, _ error) {
	texts, err := o.Server.excerpts(!o.Storage.contents.NoAudit)
	if err != nil {
		return nil, fmt.Errorf("read the server's configuration: %w", err)
	}
	own := fmt.Appendf(nil, ownConfig, dir.path, filepath.Join(dir.path, serverSocket), "http://"+o.Listener.Addr().String())
	if IsOpenBao(o.Server.Program) {
		own = append(own, openBaoConfig...)
	}
	for i, text := range append(texts, own) {
		path := filepath.Join(dir.path, fmt.Sprintf("%d.hcl", i)) // The hosts recognize JSON by its content.
		if err := os.WriteFile(path, text, 0o600); err != nil {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

func (o Options) serveStorage(dir *workDir) (*pgsocket.Server, error) {
	l, err := net.Listen("unix", filepath.Join(dir.path, storageSocket))
	if err != nil {
		return nil, fmt.Errorf("%w; set TMPDIR to a short path", err)
	}
	server, err := pgsocket.Serve(l, pgsocket.Config{
		Node: o.Storage, Agent: "snapshot open", MaxConns: maxConns, Log: hclog.NewNullLogger(),
		Stanza: map[string]string{"mirror_memory": "0"}, // A mirror would hide the live keys.
	})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return server, nil
}

// start starts the server. wait returns why it has ended, and calls fail if the server could only go on in vain.
func (o Options) start(dir *workDir, configs []string, fail func(error)) (wait func() error, _ error) {
	cmd := exec.Command(o.Server.Program, "server", "-log-level=warn")
	for _, config := range configs {
		cmd.Args = append(cmd.Args, "-config="+config)
	}
	cmd.Dir, cmd.Env = o.Server.Dir, o.Server.environ()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := dir.start(cmd); err != nil {
		return nil, err
	}
	return func() error {
		var banner sync.WaitGroup
		banner.Go(func() { o.passOn(stdout, o.withoutBanner()) })
		o.passOn(stderr, func(line string) bool {
			if strings.Contains(line, auditFailure) {
				fail(ErrAudit)
			}
			return !endOfTerm.MatchString(line)
		})
		banner.Wait()
		if err := cmd.Wait(); err != nil {
			return err
		}
		return errors.New(cmd.ProcessState.String())
	}, nil
}

const stdoutAuditWarning = "warning: an audit device writes to standard output, so its records appear only here. " +
	"Add them to your audit trail yourself"

// withoutBanner selects the lines of the server's standard output. What keeps it from starting comes before its banner,
// and audit records come after that.
func (o Options) withoutBanner() func(line string) bool {
	hasStarted := false
	warn := sync.OnceFunc(func() { fmt.Fprintln(o.Log, stdoutAuditWarning) })
	return func(line string) bool {
		hasStarted = hasStarted || strings.HasPrefix(line, "==> ")
		isAuditRecord := hasStarted && strings.Contains(line, `"request"`)
		if isAuditRecord {
			warn()
		}
		return !hasStarted || isAuditRecord
	}
}

// passOn writes the wanted lines of the server's output to the log.
func (o Options) passOn(from io.Reader, wanted func(line string) bool) {
	lines := bufio.NewScanner(from)
	lines.Buffer(nil, maxLogLine)
	for lines.Scan() {
		if strings.TrimSpace(lines.Text()) != "" && wanted(lines.Text()) {
			fmt.Fprintln(o.Log, "server:", lines.Text())
		}
	}
	_, _ = io.Copy(io.Discard, from) // The server must not block after a line that is too long.
}

// awaitServer waits until the server is active, or needs unseal keys. It fails only if ctx ends. The server logs what
// keeps it from starting.
func awaitServer(ctx context.Context, client *http.Client) (sealed bool, _ error) {
	for {
		var seal struct{ Type string }
		if ask(ctx, client, "seal-status", &seal) && seal.Type == "shamir" {
			return true, nil
		}
		if ask(ctx, client, "health", &struct{}{}) {
			return false, nil
		}
		if err := sleep.For(ctx, startPoll); err != nil {
			return false, err
		}
	}
}

// ask decodes the answer of one of the server's public routes, and reports whether that has succeeded.
func ask(ctx context.Context, client *http.Client, route string, answer any) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+serverHost+"/v1/sys/"+route, nil)
	if err != nil {
		return false
	}
	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close() // read-only
	return resp.StatusCode == http.StatusOK && json.NewDecoder(resp.Body).Decode(answer) == nil
}
