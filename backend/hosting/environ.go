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
	if !conftext.IsURL(conftext.TrimSpace(nodeSetting(settings, "snapshot_dir"))) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(environ), func(v string) bool { return !bucketVariable.MatchString(v) })
}

// keepPlace gives a plugin with a disk the agent's default for leave_on_stop, because its host has an operator.
func keepPlace(settings map[string]string) {
	if nodeSetting(settings, "data_dir") != "" && nodeSetting(settings, "leave_on_stop") == "" {
		settings["leave_on_stop"] = "false"
	}
}

// nodeSetting returns the value of a setting, or else the one in the node's configuration file, or "". It ignores errors,
// because the plugin reads the same file and reports them.
func nodeSetting(settings map[string]string, key string) string {
	if value, ok := settings[key]; ok || settings["config"] == "" {
		return value
	}
	path := settings["config"]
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
	if err != nil || attributes[key] == nil {
		return ""
	}
	values, err := conftext.Values(attributes[key])
	if err != nil || len(values) != 1 {
		return ""
	}
	return values[0]
}
