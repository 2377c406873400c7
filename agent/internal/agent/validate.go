package agent

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// A Report is the result of Validate. Its texts contain no secrets.
type Report struct {
	// Errors keep the agent from starting or from working. The agent runs despite Warnings.
	Errors, Warnings []string
	// Summary describes the node, as pairs of a label and a value that may be empty. It is nil after an error.
	Summary [][2]string
}

// A Service describes what a service manager provides before it starts the agent.
type Service struct {
	// Directories are created for the agent's user if they are missing.
	Directories []string
	// GroupsKnown is set if the agent will have no other groups than the calling process.
	GroupsKnown bool
}

// validation holds the state of one call of Validate.
type validation struct {
	*Config
	service  Service
	warnings []error
}

// Validate loads an agent's configuration like Load, and also checks what the agent would find out only when it
// starts. It uses the permissions of the calling process, opens no port, and neither changes nor locks any file.
func Validate(top Layer, environ []string, service Service) Report {
	v := &validation{Config: &Config{place: Standalone, validating: true}, service: service}
	errs := []error{v.load(top, environ)}
	if v.names == nil {
		return Report{Errors: findings(errs)}
	}
	errs = append(errs, v.runChecks([]check{
		{v.checkNode, []string{"role", "name", "data_dir", "memory", "seeds", "expect"}},
		{v.checkListeners, nil},
		{v.checkPEMFiles, nil},
		{v.checkMeshCertificate, []string{"mesh_"}},
		{v.checkHTTPCertificate, []string{"http_addr"}},
		{v.checkStore, nil},
		{v.checkSockets, nil},
		{v.checkOtherPaths, nil},
	})...)
	v.warnOfSettings()
	report := Report{Errors: findings(errs), Warnings: findings(v.warnings)}
	if len(report.Errors) == 0 {
		report.Summary = v.summary()
	}
	return report
}

// findings returns the redacted lines of errs. Two checks may have found the same fault, so it omits repetitions.
func findings(errs []error) (lines []string) {
	err := errors.Join(errs...)
	if err == nil {
		return nil
	}
	seen := map[string]bool{}
	for line := range strings.SplitSeq(Redact(err.Error()), "\n") {
		if !seen[line] {
			seen[line] = true
			lines = append(lines, line)
		}
	}
	return lines
}

// warn records err, unless it is nil.
func (v *validation) warn(err error) { v.warnings = append(v.warnings, err) }

// blame adds the responsible setting to err, unless that is nil.
func (v *validation) blame(key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", v.label(key), err)
}

// checkNode applies the node's own rules. They repeat those of checkStorage and checkClient, which explain more.
func (v *validation) checkNode() error {
	if v.checkStorage() != nil || v.checkClient() != nil {
		return nil
	}
	return v.node.Validate()
}

// warnOfSettings records the warnings that the agent logs when it starts.
func (v *validation) warnOfSettings() {
	if v.insecure {
		for _, open := range v.Unprotected() {
			v.warn(errors.New(open))
		}
	}
	v.warn(v.stranded)
	if text := v.memoryWarning(); text != "" && !v.emptyFile {
		v.warn(errors.New(text))
	}
	for _, o := range v.overrides {
		v.warn(fmt.Errorf("%s overrides %s in %s; unset it, unless the agent has it too",
			o.setting.Variable(), o.setting.Key, o.fileLabel))
	}
}

func (v *validation) summary() [][2]string {
	name := v.node.Name
	if !v.given("name") {
		name += " (by default)"
	}
	http := v.httpAddr + v.httpSocket
	return [][2]string{
		{"name", name}, {"role", string(v.node.Role)}, {"zone", v.node.Zone}, {"ring", v.node.RingName},
		{"seeds", strings.Join(v.node.Seeds, ", ")},
		{"gossip", v.node.GossipAddr}, {"mesh", v.node.MeshAddr}, {"http", http}, {"metrics", v.metricsAddr},
		{"postgres", v.postgres.socket}, {"data", v.Data()}, {"snapshots", Redact(v.snapshotDir)},
		{"secret", v.secret.describe()}, {"mesh TLS", describeExpiry(v.certificate)}, {"HTTP TLS", describeExpiry(v.httpCertificate)},
	}
}

// describeExpiry says when the first certificate of c's chain expires, or returns "" if c is nil.
func describeExpiry(c *certificate) string {
	if c == nil {
		return ""
	}
	end := c.current.Load().expires()
	left := fmt.Sprintf("%d days", time.Until(end)/(24*time.Hour))
	if time.Until(end) < 48*time.Hour {
		left = "less than 2 days"
	}
	return fmt.Sprintf("expires at %s, in %s", end.UTC().Format(time.RFC3339), left)
}
