package command

import (
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

// TestReleasedData opens the data directory and the backups that each release has left of a ring with ACLs. In its
// script, the condition [since:VERSION] holds for that release and the later ones.
func TestReleasedData(t *testing.T) {
	releases := golden.Since("0.2.0")
	if testing.Short() {
		releases = releases[len(releases)-1:]
	}
	for _, rel := range releases {
		t.Run(rel.Version, func(t *testing.T) {
			t.Parallel()
			params := scriptParams("testdata/released")
			setup := params.Setup
			params.Setup = func(e *testscript.Env) error {
				if err := rel.UnpackBackups(e.WorkDir); err != nil {
					return err
				}
				return setup(e)
			}
			params.Condition = func(condition string) (bool, error) {
				return rel.IsSince(strings.TrimPrefix(condition, "since:")), nil
			}
			testscript.Run(t, params)
		})
	}
}
