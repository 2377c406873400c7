//go:build guide

package guide

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The comments with which blocks of commands say where they run.
const (
	onWorkstation = "# On the workstation"
	onEachMachine = "# On each machine"
	onAllAtOnce   = "# On each machine, at the same time"
	onNewMachine  = "# On the new machine"
)

// A block is a block of code in the manual.
type block struct {
	// source is the page and the line, and language the word after the opening fence.
	source, language, text string
}

// blocksOf returns the blocks between a heading of a page in docs and the next heading.
func blocksOf(t *testing.T, page, heading string) (blocks []block) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../docs", page))
	require.NoError(t, err)
	lines := strings.Split(string(text), "\n")
	var section string
	for i := 0; i < len(lines); i++ {
		b, length := readBlock(lines, i)
		switch {
		case length > 0 && section == heading:
			b.source = fmt.Sprintf("%s:%d", page, i+1)
			blocks = append(blocks, b)
		case strings.HasPrefix(lines[i], "#"):
			section = strings.TrimLeft(lines[i], "# ")
		}
		i += max(length-1, 0)
	}
	require.NotEmpty(t, blocks, "%s has no code under the heading %q", page, heading)
	return blocks
}

// readBlock returns the fenced or indented block that begins at a line, and its length in lines, which is 0 without one.
func readBlock(lines []string, start int) (b block, length int) {
	content := strings.TrimLeft(lines[start], " ")
	indent := strings.TrimSuffix(lines[start], content)
	language, fenced := strings.CutPrefix(content, "```")
	end := start
	switch {
	case fenced:
		for end++; end < len(lines) && lines[end] != indent+"```"; end++ {
			b.text += strings.TrimPrefix(lines[end], indent) + "\n"
		}
		b.language = language
		end++
	case len(indent) >= 4 && start > 0 && lines[start-1] == "":
		for ; end < len(lines) && strings.HasPrefix(lines[end], indent); end++ {
			b.text += strings.TrimPrefix(lines[end], indent) + "\n"
		}
	}
	return b, end - start
}

// place returns the block's first line, which may say where it runs.
func (b block) place() string {
	first, _, _ := strings.Cut(b.text, "\n")
	return first
}

// commands splits a block into what a user types at each prompt.
func (b block) commands() (commands []string) {
	var command string
	for line := range strings.Lines(b.text) {
		command += line
		whole := strings.TrimSpace(command)
		if strings.HasSuffix(whole, `\`) || strings.HasSuffix(whole, "&&") || strings.HasSuffix(whole, "|") {
			continue
		}
		if whole != "" && !strings.HasPrefix(whole, "#") {
			commands = append(commands, whole)
		}
		command = ""
	}
	return commands
}
