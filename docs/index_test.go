package docs_test

import (
	"path/filepath"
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
