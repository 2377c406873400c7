package main

import (
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/validate"
	"github.com/stretchr/testify/require"
)

// shell runs a Bash script in dir, and returns its output.
func shell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{"-ec", script, "bash"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// buildImages returns a directory with the images of version 1.2.3, which have the given file as their binary.
func buildImages(t *testing.T, program string) string {
	dir := t.TempDir()
	shell(t, dir, `install -D "$1" top/$2; mkdir -p top/$3; touch top/$3/{LICENSE,THIRD-PARTY-NOTICES}
		tar c --mtime=@1700000000 top | gzip -1 | tee chord-plugin-1.2.3-linux-amd64.tar.gz >chord-plugin-1.2.3-linux-arm64.tar.gz`, program, binary, docs)
	require.NoError(t, build(dir, "1.2.3", architectures, true))
	return dir
}

func TestArchives(t *testing.T) {
	dir := buildImages(t, os.DevNull)
	require.Equal(t, shell(t, dir, "sha256sum *.tar"), shell(t, buildImages(t, os.DevNull), "sha256sum *.tar"), "the build is reproducible")

	shell(t, dir, "tar xf chord-plugin-1.2.3-image.oci.tar; tar xf root-arm64.tar")
	top, err := layout.ImageIndexFromPath(dir)
	require.NoError(t, err)
	require.NoError(t, validate.Index(top))
	tags, err := top.IndexManifest()
	require.NoError(t, err)
	index, err := top.ImageIndex(tags.Manifests[0].Digest)
	require.NoError(t, err)
	images, err := index.IndexManifest()
	require.NoError(t, err)
	for i, arch := range architectures {
		require.Equal(t, "linux/"+arch, images.Manifests[i].Platform.String())
		require.Contains(t, shell(t, dir, "tar xOf *-image-$1.tar manifest.json", arch), `"RepoTags":["chord-plugin:1.2.3"]`)
	}

	require.FileExists(t, filepath.Join(dir, docs, "THIRD-PARTY-NOTICES"))
	require.True(t, x509.NewCertPool().AppendCertsFromPEM([]byte(shell(t, dir, "cat "+rootsFile))))
	require.ErrorContains(t, build(dir, "1.2.4", architectures, false), "chord-plugin-1.2.4-linux-amd64.tar.gz")
	require.ErrorContains(t, build(dir, "1 2", architectures, false), `"1 2" cannot be an image's tag`)
}
