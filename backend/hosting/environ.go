package hosting

import (
	"os"
	"regexp"
	"slices"

	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// bucketVariable matches the variables that say how to reach a bucket.
var bucketVariable = regexp.MustCompile(`^(AWS_\w+|HOME|PATH|SSL_CERT_(FILE|DIR)|(?i:(https?|no)_proxy))=`)

// pluginEnviron returns the part of a host's environment that a plugin with the given settings needs. That is
// nothing, unless it saves snapshots to a bucket.
func pluginEnviron(settings map[string]string, environ []string) []string {
	target, ok := settings["snapshot_dir"]
	if !ok && settings["config"] != "" {
		target = snapshotDirIn(settings["config"])
	}
	if !conftext.IsURL(conftext.TrimSpace(target)) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(environ), func(v string) bool { return !bucketVariable.MatchString(v) })
}

// snapshotDirIn returns the value of snapshot_dir in a node's configuration file, or "". It ignores errors, because
// the plugin reads the same file and reports them.
func snapshotDirIn(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close() // read-only
	text, err := textfile.Read(f, conftext.MaxFile)
	if err != nil {
		return ""
	}
	attributes, err := conftext.ParseFile(path, text)
	if err != nil || attributes["snapshot_dir"] == nil {
		return ""
	}
	values, err := conftext.Values(attributes["snapshot_dir"])
	if err != nil || len(values) != 1 {
		return ""
	}
	return values[0]
}
