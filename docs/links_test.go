package docs_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/require"
)

var (
	linkTarget  = regexp.MustCompile(`\]\(([^()\s]+)\)`)
	externalURL = regexp.MustCompile(`^[a-z][a-z0-9+.-]*:`)
	codeSpan    = regexp.MustCompile("`[^`]*`")
	// pageName matches a reference to a page in a comment or a message.
	pageName = regexp.MustCompile(`\b(?:docs/[\w/-]+|[A-Z]{4,})\.md\b`)
)

// TestLinks checks that every relative link in a Markdown file points to an existing file and,
// if it has an anchor, to a heading in that file.
func TestLinks(t *testing.T) {
	seen := 0
	for _, page := range projectFiles(t, ".md") {
		for _, to := range links(readFile(t, page)) {
			if externalURL.MatchString(to) {
				continue
			}
			seen++
			path, anchor, _ := strings.Cut(to, "#")
			target := page
			if path != "" {
				target = filepath.Join(filepath.Dir(page), path)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: the link %s points to a missing file", page, to)
			} else if anchor != "" && !anchors(readFile(t, target))[anchor] {
				t.Errorf("%s: the link %s points to a missing heading", page, to)
			}
		}
	}
	require.Greater(t, seen, 30, "links checked")
}

// TestPageReferences checks that every page exists that the code, the chart, the units or the alerts mention.
func TestPageReferences(t *testing.T) {
	files := []string{filepath.Join(root, "Makefile")}
	for _, extension := range []string{".go", ".hcl", ".mk", ".proto", ".service", ".tpl", ".txt", ".txtar", ".yaml", ".yml"} {
		files = append(files, projectFiles(t, extension)...)
	}
	for _, file := range files {
		for _, name := range pageName.FindAllString(readFile(t, file), -1) {
			if _, err := os.Stat(filepath.Join(root, name)); err != nil {
				t.Errorf("%s refers to %s, which does not exist", file, name)
			}
		}
	}
}

func TestAnchors(t *testing.T) {
	page := "# What `a-b` costs, and why\n```\n# no heading\n```\n## Twice\n## Twice\n### With [a link](x.md)\n"
	require.Equal(t, map[string]bool{"what-a-b-costs-and-why": true, "twice": true, "twice-1": true, "with-a-link": true}, anchors(page))
	require.Equal(t, []string{"x.md"}, links(page+"`[no](link.md)`\n    [nor](this.md)\n"))
}

// projectFiles returns the paths of the project's files that have the given extension.
func projectFiles(t *testing.T, extension string) (paths []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch name := d.Name(); {
		case err != nil:
			return err
		case d.IsDir() && path != root && (strings.HasPrefix(name, ".") || name == "bin" || name == "node_modules"):
			return filepath.SkipDir
		case !d.IsDir() && filepath.Ext(name) == extension:
			paths = append(paths, path)
		}
		return nil
	}))
	return paths
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// proseLines returns the lines of a page that are outside code blocks.
func proseLines(page string) (lines []string) {
	fenced := false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "```") {
			fenced = !fenced
		} else if !fenced && !strings.HasPrefix(line, "    ") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

func links(page string) (to []string) {
	for _, line := range proseLines(page) {
		for _, m := range linkTarget.FindAllStringSubmatch(codeSpan.ReplaceAllString(line, "code"), -1) {
			to = append(to, m[1])
		}
	}
	return to
}

// anchors returns the anchors that GitHub generates for a page's headings: lowercase, with
// hyphens for spaces, and without other punctuation.
func anchors(page string) map[string]bool {
	names, counts := map[string]bool{}, map[string]int{}
	for _, line := range proseLines(page) {
		marks, text, ok := strings.Cut(line, " ")
		if !ok || strings.Trim(marks, "#") != "" {
			continue
		}
		text = regexp.MustCompile(`\]\([^)]*\)`).ReplaceAllString(text, "]")
		name := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, text)
		if n := counts[name]; n > 0 {
			names[name+"-"+strconv.Itoa(n)] = true
		} else {
			names[name] = true
		}
		counts[name]++
	}
	return names
}
