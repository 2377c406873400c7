package ringdir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

// TestSavedDirectory checks that init writes the same bundles after an editor has saved every text in its directory.
func TestSavedDirectory(t *testing.T) {
	dir := threeMachines(t)
	env := append(keyPair("a"), Variable{"AWS_CA_BUNDLE", filepath.Join(dir, CAFile)})
	mustInit(t, dir, Request{Bucket: "s3://backups/prod", BucketEnv: env})
	warnings := mustInit(t, dir, Request{}).Warnings
	clean, want := contents(t, dir), bundleOf(t, dir, "10.0.0.1")
	for form := range savedtext.Forms("") {
		for name, text := range clean {
			if !strings.HasSuffix(name, ".bundle") {
				require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(savedtext.Forms(text)[form]), private))
			}
		}
		require.Equal(t, warnings, mustInit(t, dir, Request{}).Warnings, form)
		require.Equal(t, want, bundleOf(t, dir, "10.0.0.1"), form)

		config := want.Files[bundle.Config]
		require.Equal(t, bundle.SettingsIn(config), bundle.SettingsIn([]byte(savedtext.Forms(string(config))[form])), form)
	}
}
