//go:build stock

package stock

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/integration/internal/vaultfleet"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// An undo is one server on a ring that saves increments.
type undo struct {
	*fleet
	// scratch is the TMPDIR of snapshot open.
	scratch string
}

// startUndo starts the ring, and prepares the server.
func startUndo(t *testing.T) *undo {
	r := startRing(t, "-snapshot-dir", t.TempDir(), "-snapshot-interval", "1m", "-snapshot-increment", "1s")
	u := &undo{fleet: &fleet{ring: r}, scratch: filepath.Join(r.dir, "tmp")}
	r.must(os.Mkdir(u.scratch, 0o700))
	return u
}

func (u *undo) startWithAutoUnseal(settings string) {
	u.fleet = u.newFleet(u.members()[:1], settings)
	u.must(u.vault.Start(u.ctx))
	u.vault.Root = u.do(http.MethodPut, "sys/init", object{"recovery_shares": 1, "recovery_threshold": 1}).String("root_token")
	u.must(u.vault.Mount(u.ctx, u.active()))
}

// do sends a request with the root token, and requires success.
func (u *undo) do(method, path string, body any) *vaultfleet.Answer {
	u.Helper()
	return u.ok(u.vault.Servers[0], method, path, body)
}

func (u *undo) uuidOf(mount string) string {
	return u.do(http.MethodGet, "sys/mounts", nil).String("data", mount+"/", "uuid")
}

// moment returns a time whose point has all writes so far.
func (u *undo) moment() time.Time {
	u.awaitSaved()
	return time.Now()
}

func (u *undo) awaitGone(path string) {
	u.await(path+" to vanish", func(context.Context) error {
		if a := u.ask(u.vault.Servers[0], http.MethodGet, path, nil); a.Status != http.StatusNotFound {
			return errors.New(a.Text)
		}
		return nil
	})
}

func (u *undo) awaitPassed(deadline time.Time) {
	u.await("a deadline", func(context.Context) error {
		if left := time.Until(deadline); left > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
}

func (u *undo) newCommand(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(u.ctx, agentBinary, slices.Concat(args, []string{"-http-addr", u.Members[0].HTTPAddr})...)
	cmd.Env = append(process.MinimalEnv(u.dir), "TMPDIR="+u.scratch)
	return cmd
}

// output returns the standard output of a command of chord-plugin.
func (u *undo) output(args ...string) string {
	u.Helper()
	var stderr bytes.Buffer
	cmd := u.newCommand(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(u, err, stderr.String())
	return string(out)
}

// shell runs a command line as an operator of the real server.
func (u *undo) shell(line string) {
	u.Helper()
	cmd := exec.CommandContext(u.ctx, "/bin/sh", "-c", line)
	address := "http://" + u.vault.Servers[0].Addr
	cmd.Env = []string{
		"PATH=" + filepath.Dir(u.server), "HOME=" + u.dir, "VAULT_TOKEN=" + u.vault.Root, "VAULT_ADDR=" + address, "BAO_ADDR=" + address,
	}
	out, err := cmd.CombinedOutput()
	require.NoError(u, err, "%s: %s", line, out)
}

func (u *undo) openCommand(at time.Time, args []string) *exec.Cmd {
	return u.newCommand(slices.Concat([]string{"snapshot", "open", "-at", at.Format(time.RFC3339Nano)}, args)...)
}

// refusal returns the output of a snapshot open that must fail.
func (u *undo) refusal(at time.Time, args ...string) string {
	out, err := u.openCommand(at, append(args, "-for", "1m")).CombinedOutput()
	require.Error(u, err, "%s", out)
	return string(out)
}

// A throwaway is a running snapshot open.
type throwaway struct {
	*undo
	cmd             *exec.Cmd
	address, stderr string
}

func (u *undo) open(at time.Time, args ...string) *throwaway {
	u.Helper()
	stderr, err := os.CreateTemp(u.dir, "open-*.log")
	u.must(err)
	defer stderr.Close()
	u.showOnFailure(stderr.Name())
	c := &throwaway{undo: u, cmd: u.openCommand(at, args), stderr: stderr.Name()}
	c.cmd.Stderr = stderr
	stdout, err := c.cmd.StdoutPipe()
	u.must(err)
	u.must(c.cmd.Start())
	_, err = fmt.Fscanln(stdout, &c.address)
	u.must(err)
	return c
}

// advice returns the command line with which snapshot open says to copy a secret.
func (c *throwaway) advice() string { return c.printed("read .*/data/") }

// printed returns the first printed command whose arguments begin with a pattern.
func (c *throwaway) printed(pattern string) string {
	text, err := os.ReadFile(c.stderr)
	c.must(err)
	line := regexp.MustCompile(`(?m)^ +\w+_ADDR=\S+ \S+ ` + pattern + `.*$`).FindString(string(text))
	require.Equal(c, 1, strings.Count(line, c.address), "the address must be in a variable, and in no argument:\n%s", text)
	return line
}

// send returns the status and the body of a response.
func (c *throwaway) send(token, method, path string, body any) (int, string) {
	c.Helper()
	encoded, err := json.Marshal(body)
	c.must(err)
	req, err := http.NewRequestWithContext(c.ctx, method, c.address+"/v1/"+path, bytes.NewReader(encoded))
	c.must(err)
	req.Header.Set("X-Vault-Token", token)
	resp, err := http.DefaultClient.Do(req)
	c.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	c.must(err)
	return resp.StatusCode, string(text)
}

func (c *throwaway) require(status int, token, method, path string, body any) string {
	c.Helper()
	got, text := c.send(token, method, path, body)
	require.Equal(c, status, got, "%s %s: %s", method, path, text)
	return text
}

func (c *throwaway) unseal() {
	for _, key := range c.vault.Keys {
		c.require(http.StatusOK, "", http.MethodPut, "sys/unseal", object{"key": key})
	}
	c.await("the throw-away server", func(context.Context) error {
		if status, text := c.send("", http.MethodGet, "sys/health", nil); status != http.StatusOK {
			return errors.New(text)
		}
		return nil
	})
}

func (c *throwaway) interrupt() {
	c.Helper()
	c.must(c.cmd.Process.Signal(os.Interrupt))
	c.must(c.cmd.Wait())
	c.must(c.leftovers(c.ctx))
}

func (c *throwaway) kill() {
	require.Error(c, c.leftovers(c.ctx), "the test cannot see the server")
	c.must(c.cmd.Process.Kill())
	require.Error(c, c.cmd.Wait())
	c.await("the throw-away server to vanish", c.leftovers)
}

// leftovers returns an error if a file or a process of snapshot open exists.
func (u *undo) leftovers(context.Context) error {
	commandLines, _ := filepath.Glob("/proc/*/cmdline") // The pattern is valid.
	for _, file := range commandLines {
		if line, _ := os.ReadFile(file); bytes.Contains(line, []byte(u.scratch)) { // It may have just ended.
			return fmt.Errorf("%q is running", line)
		}
	}
	files, err := os.ReadDir(u.scratch)
	if len(files) > 0 {
		return fmt.Errorf("%s remains", files[0].Name())
	}
	return err
}

// An outside stands in for all that a server calls: a transit seal, RabbitMQ, and Consul's catalog.
type outside struct {
	*httptest.Server
	mu sync.Mutex
	// received has the requests that are neither for the seal nor periodic.
	received []string
}

func (u *undo) startOutside() *outside {
	o := &outside{}
	o.Server = httptest.NewServer(o)
	u.Cleanup(o.Close)
	return o
}

func (o *outside) settings(auditFile string) string {
	seal := fmt.Sprintf("seal \"transit\" {\naddress = %q\ntoken = \"t\"\nkey_name = \"k\"\nmount_path = \"seal\"\ndisable_renewal = true\n}\n", o.URL)
	if product == "Vault" {
		return seal + fmt.Sprintf("service_registration \"consul\" {\naddress = %q\n}\n", o.Listener.Addr())
	}
	return seal + fmt.Sprintf("audit \"file\" \"file\" {\noptions {\nfile_path = %q\n}\n}\n", auditFile)
}

func (o *outside) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const sealed = "vault:v1:"
	var body struct{ Plaintext, Ciphertext, ID string }
	_ = json.NewDecoder(r.Body).Decode(&body) // Not every request has one.
	answer := object{}
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, "/v1/seal/"):
		answer["data"] = object{"ciphertext": sealed + body.Plaintext, "plaintext": strings.TrimPrefix(body.Ciphertext, sealed)}
	case r.Method == http.MethodGet:
		_, _ = io.WriteString(w, "[]")
		return
	default:
		o.mu.Lock()
		defer o.mu.Unlock()
		o.received = append(o.received, r.Method+" "+path+" "+body.ID)
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// calls returns the distinct requests so far. A server repeats its own registration.
func (o *outside) calls() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(o.received)))
}
