package command

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
)

// SourceVersion is the version of these sources. The script set-version changes it.
const SourceVersion = "0.8.0-dev"

// version is reported to other nodes, hosts and users. releaseCommit is the commit that a package was built from,
// and is empty in other builds. Main sets both.
var version, releaseCommit string

// versionText returns the version together with build information.
func versionText() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return fmt.Sprintf("chord-plugin %s (%s%s)", version, revision(info), runtime.Version())
}

// revision returns the commit or module version that the binary was built from, followed by ", ". It
// returns "" if the build information has neither.
func revision(info *debug.BuildInfo) string {
	commit, modified := releaseCommit, ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			modified = " with changes"
		}
	}
	if commit == "" && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return "module " + info.Main.Version + ", "
	}
	if commit == "" {
		return ""
	}
	return "commit " + commit + modified + ", "
}

func newVersion(s *streams) *command {
	c := newCommand(s, "version", "", "Print the version")
	asJSON := c.flags.Bool("json", false, "Print the output as JSON")
	short := c.flags.Bool("short", false, "Print only the version number")
	c.run = func(context.Context, []string) error {
		if *short {
			_, err := fmt.Fprintln(c.stdout, version)
			return err
		}
		if *asJSON {
			return printJSON(c.stdout, map[string]string{"version": version, "build": versionText(), "go": runtime.Version()})
		}
		_, err := fmt.Fprintln(c.stdout, versionText())
		return err
	}
	return c
}
