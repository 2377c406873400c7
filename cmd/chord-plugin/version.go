package main

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
)

// version is reported to other nodes, hosts and users. A release build sets it with "make release
// VERSION=1.2.3". When a tagged release is installed with go install, init takes it from the module
// version.
var version = "0.7.0-dev"

// releaseCommit is the commit that a package was built from. The packaging script sets it, and turns
// off Go's own stamp, which is not reproducible.
var releaseCommit string

func init() {
	if info, ok := debug.ReadBuildInfo(); ok && version == "0.7.0-dev" && releaseVersion.MatchString(info.Main.Version) {
		version = info.Main.Version[1:]
	}
}

// releaseVersion matches the module version of a tagged release.
var releaseVersion = regexp.MustCompile(`^v\d+\.\d+\.\d+$`)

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
