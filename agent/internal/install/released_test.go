package install

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

func TestReleasedBundles(t *testing.T) {
	for _, rel := range golden.Since("0.6.0") {
		for _, name := range []string{"plain", "bucket"} {
			t.Run(rel.Version+"/"+name, func(t *testing.T) {
				dir := t.TempDir()
				require.NoError(t, rel.UnpackInit(dir))
				synctest.Test(t, func(t *testing.T) { installReleased(t, filepath.Join(dir, name)) })
			})
		}
	}
}

// installReleased installs a bundle on the day on which a release has written it, and then its renewal.
func installReleased(t *testing.T, dir string) {
	f, err := os.Open(filepath.Join(dir, "a.bundle"))
	require.NoError(t, err)
	defer f.Close()
	released, err := bundle.Decode(f)
	require.NoError(t, err)
	<-time.After(time.Until(released.Created) + time.Hour)

	s := newSystem(t).withPackage()
	for _, b := range []*bundle.Bundle{released, bundleFrom(t, dir, ringdir.Request{Renew: true})} {
		require.Contains(t, s.install(b, Options{}), certPath)
		installed := s.files()
		for name, content := range b.Files {
			require.Equal(t, string(content), installed[bundle.ConfigDir+"/"+name], name)
		}
	}
}
