package command

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"runtime"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
)

// debugPages lists the files of a debug bundle and the endpoint that supplies each one.
var debugPages = []struct{ file, path, query string }{
	{"status.json", "/v1/agent/self", ""},
	{"members.json", "/v1/agent/members", ""},
	{"ring.json", "/v1/ring", "pretty"},
	{"health.txt", "/v1/health", ""},
	{"limits.json", "/v1/chord/limits", ""},
	{"metrics.txt", "/v1/agent/metrics", "format=prometheus"},
	{"goroutines.txt", "/debug/pprof/goroutine", "debug=2"},
	{"heap.pprof", "/debug/pprof/heap", ""},
	{"cpu.pprof", "/debug/pprof/profile", "seconds=5"},
}

func newDebug(s *streams) *command {
	c := newCommand(s, "debug", "[FILE|-]", "Collect a debug bundle from an agent")
	c.text = `The bundle is a gzipped tar archive of the agent's status, members, ring, metrics
and profiles. The CPU profile takes five seconds. The bundle contains node names
and addresses, but no keys, values, tokens or settings. The default file name
includes the current time. With -, the bundle goes to standard output.

The profiles require a token with operator = "write". Anything that cannot be
collected is reported both in the bundle and on standard error.`
	c.maxArgs = 1
	a := addConnectionFlags(s, c.flags, time.Minute, "Time out after this `DURATION`. Default: 1m")
	c.run = func(ctx context.Context, args []string) error {
		path := append(args, "chord-debug-"+time.Now().UTC().Format(backup.StampLayout)+".tar.gz")[0]
		var missing []error
		err := a.do(ctx, func(ctx context.Context, agent *httpapi.Client) error {
			write := func(w io.Writer) (err error) {
				missing, err = writeDebug(ctx, w, agent)
				return err
			}
			if path == standardStream {
				if err := c.checkBinaryOutput(); err != nil {
					return err
				}
				return write(c.stdout)
			}
			if err := atomicfile.Save(path, false, write, func(string) error { return nil }); err != nil {
				return fmt.Errorf("%w; specify another FILE, or - for standard output", err)
			}
			_, err := fmt.Fprintln(c.stdout, path)
			return err
		})
		if err != nil {
			return err
		}
		if len(missing) > 0 {
			return fmt.Errorf("the bundle was written but is incomplete: %w", errors.Join(missing...))
		}
		return nil
	}
	return c
}

// writeDebug writes the bundle to w and returns an error for each page that it could not fetch.
func writeDebug(ctx context.Context, w io.Writer, agent *httpapi.Client) (missing []error, err error) {
	packed := gzip.NewWriter(w)
	all := tar.NewWriter(packed)
	put := func(name string, text []byte) error {
		err := all.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(text)), ModTime: time.Now()})
		if err == nil {
			_, err = all.Write(text)
		}
		return err
	}
	if err := put("command.txt", fmt.Appendf(nil, "%s, %s/%s, %s\n", versionText(), runtime.GOOS, runtime.GOARCH, agent.Addr())); err != nil {
		return nil, err
	}
	for _, p := range debugPages {
		query, err := url.ParseQuery(p.query)
		if err != nil {
			return nil, err // the queries are constants
		}
		text, err := agent.Page(ctx, p.path, query)
		if err != nil {
			err = fmt.Errorf("%s: %w", p.file, err)
			missing, text = append(missing, err), []byte(err.Error()+"\n")
			p.file += ".error"
		}
		if err := put(p.file, text); err != nil {
			return nil, err
		}
	}
	return missing, errors.Join(all.Close(), packed.Close())
}
