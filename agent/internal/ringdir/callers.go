package ringdir

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

//go:generate cp ../../../examples/monitoring/alerts.yml alerts.yml
//go:embed alerts.yml
var alerts []byte

const (
	rewrittenHeader = "# chord-plugin init rewrites this file."
	// packagedAlerts is the path of the rules in the PrometheusFile of 0.6.0.
	packagedAlerts = "/usr/share/doc/chord-plugin/alerts.yml"
)

var jobName = regexp.MustCompile(`(?m)^  - job_name: (.+)$`)

// writeCallersFiles writes the files for the commands, for Prometheus and for Git.
func (res *Result) writeCallersFiles(dir string, s *secrets) error {
	callers, err := agent.CertificatesOnly(s.caFile(dir))
	if err != nil {
		return err
	}
	withHeader := func([]byte) []byte { return append([]byte(rewrittenHeader+"\n"), alerts...) }
	return errors.Join(
		save(filepath.Join(dir, CallersFile), callers, public),
		res.rewrite(filepath.Join(dir, AlertsFile), withHeader),
		res.rewrite(filepath.Join(dir, PrometheusFile), res.Ring.prometheusConfig),
		writeIgnoreFile(dir),
	)
}

// rewrite replaces a file with what update makes of its content, unless the user has written it.
func (res *Result) rewrite(path string, update func(old []byte) []byte) error {
	content, err := readFile(path) // A file that cannot be read may be another user's.
	old := textfile.Decode(content)
	if !errors.Is(err, fs.ErrNotExist) && !bytes.HasPrefix(old, []byte(rewrittenHeader)) {
		res.warn("%s is not from init, and was left alone. Move it away to get one for this ring", path)
		return nil
	}
	return save(path, update(old), public)
}

// prometheusConfig returns a configuration that scrapes all machines. It keeps the job and the rules of the old one, which
// a running Prometheus has.
func (r *Ring) prometheusConfig(old []byte) []byte {
	job, rules := strconv.Quote("chord-"+r.Name), AlertsFile
	if m := jobName.FindSubmatch(old); m != nil {
		job = string(m[1])
	}
	if _, err := os.Stat(packagedAlerts); err == nil && bytes.Contains(old, []byte(packagedAlerts)) {
		rules = packagedAlerts
	}
	return fmt.Appendf(nil, `%s Merge it into the configuration of your Prometheus.
# Several rings need the rules only once, but each its own job and its own copy of the CA.
rule_files:
  - %s

scrape_configs:
  - job_name: %s
    scheme: https
    tls_config:
      ca_file: %s
    static_configs:
      - targets: %s
`, rewrittenHeader, rules, job, CallersFile, r.addresses(metricsPort))
}

// writeIgnoreFile keeps the secrets out of a repository, unless the user has made another choice.
func writeIgnoreFile(dir string) error {
	path := filepath.Join(dir, IgnoreFile)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	text := "# These files have secrets. Back them up elsewhere; init needs all but the bundles and the snapshots.\n/" +
		strings.Join(secretFiles, "\n/") + "\n*.bundle\n*.snap\n*.snap.age\n"
	return save(path, []byte(text), public)
}
