package command

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/install"
)

// validatedFile is the file that validate checks by default.
const validatedFile = bundle.ConfigDir + "/" + bundle.Config

const validateText = `Reports everything that would keep the agent from starting and is known beforehand:
settings, certificates, addresses, sockets and directories. It opens no port and
changes nothing, so the member can keep running.

FILE defaults to CHORD_CONFIG, then ` + validatedFile + `. Variables and
flags override it, as they do for the agent. The exit code is 2 after an error, and
0 if there are at most warnings.`

func newValidate(s *streams) *command {
	c := newCommand(s, "validate", "[FILE|-]", "Check a configuration and its certificates without starting a node")
	c.text, c.maxArgs = validateText, 1
	userName := c.flags.String("user", "", "Check with the permissions of this `USER`, which only root can do\n"+
		"Default: "+install.Account+" if root checks a file in /etc/chord-plugin, otherwise the current user")
	top := c.addSettingFlags()
	c.run = func(ctx context.Context, args []string) error {
		file, err := s.selectConfig(&top, args)
		if err != nil {
			return err
		}
		account, service, err := becomeAgent(ctx, *userName, file)
		if err != nil {
			return err
		}
		subject := "the configuration"
		if file != "" && top.ConfigText == nil {
			subject = agent.Redact(file)
		}
		if account != "" {
			subject += " for the user " + account
		}
		return s.printValidation(subject, agent.Validate(top, s.environ, service))
	}
	return c
}

// selectConfig makes top name the file to validate, and returns its path. That is "" if there is no file.
func (s *streams) selectConfig(top *agent.Layer, args []string) (file string, err error) {
	top.ConfigText = s.piped
	flagged, hasFlag := top.Values["config"]
	variable := agent.TrimPath(agent.Lookup(s.environ, agent.Variable("config")))
	_, statErr := os.Stat(validatedFile)
	switch {
	case len(args) > 0 && hasFlag:
		return "", usagef("FILE and -config both name the configuration; give only one of them")
	case len(args) > 0:
		file = args[0]
	case hasFlag:
		return flagged, nil
	case variable != "":
		return variable, nil
	case errors.Is(statErr, fs.ErrNotExist) && s.hasSettings(*top):
		return "", nil
	default:
		file = validatedFile
	}
	if file == standardStream {
		top.ConfigText, err = s.readStdin("FILE")
	}
	flagLabel := top.Label
	top.Values["config"] = file
	top.Label = func(key string) string {
		if key == "config" {
			return "FILE"
		}
		return flagLabel(key)
	}
	return file, err
}

// hasSettings reports whether a flag or a variable gives any setting.
func (s *streams) hasSettings(flags agent.Layer) bool {
	inEnviron := func(setting *agent.Setting) bool { return agent.Lookup(s.environ, setting.Variable()) != "" }
	return len(flags.Values) > 0 || slices.ContainsFunc(agent.Settings, inEnviron)
}

func (s *streams) printValidation(subject string, report agent.Report) error {
	for _, text := range report.Errors {
		fmt.Fprintln(s.stderr, "error:", text)
	}
	for _, text := range report.Warnings {
		fmt.Fprintln(s.stderr, "warning:", text)
	}
	if len(report.Errors) > 0 {
		return usagef("%s in %s", count(len(report.Errors), "error"), subject)
	}
	_, err := fmt.Fprintf(s.stdout, "valid: %s\n", subject)
	if err != nil {
		return err
	}
	for i := range report.Summary {
		report.Summary[i][0] = "  " + report.Summary[i][0]
	}
	return printPairs(s.stdout, report.Summary)
}
