//go:build s3

package command

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	s3credentials "github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/s3"
)

// startSeaweedFS starts a server on loopback with the bucket "backups", and points the environment at it.
func startSeaweedFS(t *testing.T) *minio.Core {
	dir := t.TempDir()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	const users = `{"identities":[
		{"name":"admin","credentials":[{"accessKey":"admin","secretKey":"secret"}],"actions":["Admin","Read","List","Write"]},
		{"name":"reader","credentials":[{"accessKey":"reader","secretKey":"secret"}],"actions":["Read","List"]}]}`
	require.NoError(t, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(users), 0o600))
	args := strings.Fields(`server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=256
		-volume.max=100 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0`)
	var addr string
	for _, server := range []string{"master", "volume", "filer", "s3"} {
		port := freePort(t)
		addr = "127.0.0.1:" + port
		args = append(args, fmt.Sprintf("-%s.port=%s", server, port), fmt.Sprintf("-%s.port.grpc=%s", server, freePort(t)))
	}
	for name, value := range map[string]string{"HOME": dir, "AWS_ENDPOINT_URL": "http://" + addr, "AWS_EC2_METADATA_DISABLED": "true"} {
		t.Setenv(name, value)
	}
	var log bytes.Buffer
	weed := exec.CommandContext(t.Context(), "weed", args...)
	weed.Dir, weed.Stderr = dir, &log
	require.NoError(t, weed.Start())
	t.Cleanup(func() {
		if err := weed.Wait(); t.Failed() {
			t.Logf("weed: %v\n%s", err, &log)
		}
	})
	t.Setenv("AWS_ACCESS_KEY_ID", "admin")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	client, err := minio.NewCore(addr, &minio.Options{Creds: s3credentials.NewEnvAWS(), MaxRetries: 1})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_ = client.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) // the write shows whether it exists
		_, err := client.Client.PutObject(t.Context(), "backups", "ready", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		return err == nil
	}, 2*time.Minute, 200*time.Millisecond)
	return client
}

func TestS3(t *testing.T) {
	client := startSeaweedFS(t)
	t.Run("uploads", func(t *testing.T) { testUploads(t, client) })
	t.Run("plugin", testPluginSavesToBucket)
	t.Run("commands", func(t *testing.T) {
		testscript.Run(t, testscript.Params{
			Dir: "testdata/s3",
			Setup: func(e *testscript.Env) error {
				for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_EC2_METADATA_DISABLED", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
					e.Setenv(name, os.Getenv(name))
				}
				return nil
			},
			Cmds: map[string]func(*testscript.TestScript, bool, []string){"exits": exits, "until": until, "ports": ports},
		})
	})
}

func testUploads(t *testing.T, client *minio.Core) {
	store, err := s3.Open("s3://backups/uploads")
	require.NoError(t, err)
	expect := func(objects, uploads int) {
		t.Helper()
		files, err := store.List(t.Context(), "")
		require.NoError(t, err)
		require.Len(t, files, objects)
		page, err := client.ListMultipartUploads(t.Context(), "backups", "uploads/", "", "", "", 10)
		require.NoError(t, err)
		require.Len(t, page.Uploads, uploads)
	}
	data := make([]byte, 17<<20) // two parts
	rand.Read(data)
	write := func(w io.Writer) error { _, err := w.Write(data); return err }
	check := func(r io.Reader) error {
		stored, err := io.ReadAll(r)
		require.True(t, bytes.Equal(data, stored))
		return err
	}

	require.NoError(t, store.Probe(t.Context()))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	require.ErrorIs(t, store.Put(ctx, "f", false, func(w io.Writer) error {
		require.NoError(t, write(w))
		expect(0, 1) // what a crash would leave
		interrupt()
		return io.ErrUnexpectedEOF
	}, check), io.ErrUnexpectedEOF)
	expect(0, 0)
	require.ErrorIs(t, store.Put(t.Context(), "f", false, write, func(io.Reader) error { return backup.ErrMismatch }), backup.ErrMismatch)
	expect(0, 0)
	unreadable := func(io.Reader) error { return io.ErrUnexpectedEOF }
	require.ErrorContains(t, store.Put(t.Context(), "f", false, write, unreadable), "deleted again")
	expect(0, 0)
	require.ErrorContains(t, store.Put(t.Context(), "f", false, func(w io.Writer) error {
		require.NoError(t, store.Put(t.Context(), "f", false, write, check)) // another writer is faster
		return write(w)
	}, check), "already exists")
	expect(1, 0)

	for _, name := range []string{"crashed", "foreign"} {
		_, err := client.NewMultipartUpload(t.Context(), "backups", "uploads/"+name, minio.PutObjectOptions{})
		require.NoError(t, err)
	}
	require.NoError(t, store.RemoveUnfinished(t.Context(), func(name string) bool { return name == "crashed" }))
	expect(1, 1)
}

func testPluginSavesToBucket(t *testing.T) {
	program, err := exec.LookPath("chord-plugin")
	require.NoError(t, err)
	// If the variables stop reaching the plugin, it must not look for Amazon's servers.
	wrapper := filepath.Join(t.TempDir(), "plugin")
	script := fmt.Sprintf("#!/bin/sh\n[ \"$AWS_ENDPOINT_URL\" ] && [ \"$AWS_EC2_METADATA_DISABLED\" ] && exec %q\n", program)
	require.NoError(t, os.WriteFile(wrapper, []byte(script), 0o700))
	host, err := hosting.Open(map[string]string{
		"plugin_path": wrapper, "memory": "true", "gossip_addr": "127.0.0.1:0", "mesh_addr": "127.0.0.1:0", "snapshot_dir": "s3://backups/plugin",
		"snapshot_interval": "1s",
	}, nil)
	require.NoError(t, err)
	defer host.Close()
	require.NoError(t, host.Put(t.Context(), "k", []byte("v"), true)) // a ring without keys saves nothing
	store, err := s3.Open("s3://backups/plugin/")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		files, _ := store.List(t.Context(), "chord-")
		return len(files) > 0
	}, time.Minute, 100*time.Millisecond)
}
