package main

import (
	"regexp"
	"runtime/debug"

	"github.com/chord-plugin/chord-plugin/agent/command"
)

// version is reported to other nodes, hosts and users. A release build sets it with "make release
// VERSION=1.2.3". When a tagged release is installed with go install, init takes it from the module
// version.
var version = command.SourceVersion

// releaseCommit is the commit that a package was built from. The packaging script sets it, and turns
// off Go's own stamp, which is not reproducible.
var releaseCommit string

func init() {
	if info, ok := debug.ReadBuildInfo(); ok && version == command.SourceVersion && releaseVersion.MatchString(info.Main.Version) {
		version = info.Main.Version[1:]
	}
}

// releaseVersion matches the module version of a tagged release.
var releaseVersion = regexp.MustCompile(`^v\d+\.\d+\.\d+$`)
