package command

import (
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
)

// description returns the command's usage, text and flags.
func (c *command) description() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: %s\n\n%s.\n", c.usageLine(), strings.ToUpper(c.synopsis[:1])+c.synopsis[1:])
	if c.text != "" {
		fmt.Fprintf(&b, "\n%s\n", strings.TrimSpace(c.text))
	}
	for _, section := range c.flagSections() {
		if len(section.flags) > 0 {
			fmt.Fprintf(&b, "\n%s:\n", section.title)
		}
		for _, f := range section.flags {
			b.WriteString(describeFlag(f))
		}
	}
	return strings.TrimRight(b.String(), "\n")
}

// listSubcommands returns the section of the help that follows the description, or "" if there are no subcommands.
func (c *command) listSubcommands(commands map[string]*command) string {
	words := subcommands(commands, c.name)
	if len(words) == 0 {
		return ""
	}
	width := 0
	for _, word := range words {
		width = max(width, len(word))
	}
	var b strings.Builder
	b.WriteString("\n\nSubcommands:")
	for _, word := range words {
		fmt.Fprintf(&b, "\n    %-*s    %s", width, word, commands[c.name+" "+word].synopsis)
	}
	return b.String()
}

// A flagSection is a list of flags under one heading of a command's help.
type flagSection struct {
	title string
	flags []*flag.Flag
}

// flagSections returns the command's own flags, followed by those that it shares with other commands.
func (c *command) flagSections() []flagSection {
	shared := c.sharedFlags()
	own := flagSection{title: "Flags (before or after the arguments)"}
	c.flags.VisitAll(func(f *flag.Flag) {
		if !slices.ContainsFunc(shared, func(s flagSection) bool { return slices.Contains(s.flags, f) }) {
			own.flags = append(own.flags, f)
		}
	})
	return append([]flagSection{own}, shared...)
}

// sharedFlags returns the settings of a command that configures an agent, or the connection flags of one that calls it.
func (c *command) sharedFlags() (sections []flagSection) {
	switch {
	case c.takesSettings:
		for _, group := range agent.SettingGroups {
			section := flagSection{title: group.Title}
			for _, setting := range group.Settings {
				section.flags = append(section.flags, c.flags.Lookup(setting.Flag()))
			}
			sections = append(sections, section)
		}
	case c.flags.Lookup("http-addr") != nil:
		// Defining the flags once more yields their names, without a second list to maintain.
		connection := flag.NewFlagSet(c.name, flag.ContinueOnError)
		addConnectionFlags(c.streams, connection, 0, "")
		section := flagSection{title: "Connection flags"}
		c.flags.VisitAll(func(f *flag.Flag) {
			if connection.Lookup(f.Name) != nil {
				section.flags = append(section.flags, f)
			}
		})
		sections = append(sections, section)
	}
	return sections
}

// describeFlag returns a flag's paragraph in the help.
func describeFlag(f *flag.Flag) string {
	var b strings.Builder
	kind, usage := flag.UnquoteUsage(f)
	fmt.Fprintf(&b, "\n  %s\n", strings.TrimSpace("-"+f.Name+" "+kind))
	for line := range strings.Lines(strings.TrimPrefix(usage, kind+": ")) {
		for _, wrapped := range wrapWords(line, helpWidth-len(flagIndent)) {
			b.WriteString(flagIndent + wrapped + "\n")
		}
	}
	return b.String()
}

const (
	// helpWidth is the column at which flag descriptions wrap.
	helpWidth  = 88
	flagIndent = "        "
)

// wrapWords breaks text into lines of at most width bytes. A longer word gets its own line.
func wrapWords(text string, width int) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
