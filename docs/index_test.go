package docs_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIndexListsEveryPage(t *testing.T) {
	listed := links(readFile(t, "README.md"))
	for _, path := range projectFiles(t, ".md") {
		page, inManual := strings.CutPrefix(path, filepath.Join(root, "docs")+"/")
		if inManual && page != "README.md" {
			require.Contains(t, listed, page)
		}
	}
}

// TestListOfPagesIsClosed keeps the manual short. CONTRIBUTING.md says where a new fact goes.
func TestListOfPagesIsClosed(t *testing.T) {
	const pages = 28 // The index and the project's README come on top.
	isElsewhere := func(path string) bool { return !strings.HasPrefix(path, filepath.Join(root, "docs")+"/") }
	require.Len(t, slices.DeleteFunc(projectFiles(t, ".md"), isElsewhere), pages+1)
}

// TestHeadingsThatReleasesName keeps the headings to which the messages and manifests of released versions refer.
func TestHeadingsThatReleasesName(t *testing.T) {
	for _, link := range []string{
		"operations.md#seal-all-servers",
		"recovery.md#replace-a-members-data",
		"kubernetes.md#without-helm",
		"kubernetes.md#recovery",
	} {
		page, anchor, _ := strings.Cut(link, "#")
		require.Contains(t, anchors(readFile(t, page)), anchor, page)
	}
}
