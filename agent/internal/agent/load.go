package agent

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// Layer is one source of settings. Label returns the source's own name for a key, for error messages.
type Layer struct {
	Values map[string]string
	Label  func(key string) string
	// ConfigText, if not nil, is the content of the configuration file, which came from standard input.
	ConfigText []byte
}

// Load builds the configuration from, in order of precedence, the top Layer (flags or a host's map), the
// environment, the file that either of them names, and the defaults. It validates every given value, even
// one that is overridden. The error reports all problems, with secrets redacted.
func Load(top Layer, environ []string, place Place) (*Config, error) {
	c := &Config{place: place}
	err := c.load(top, environ)
	if err != nil {
		return nil, RedactError(err)
	}
	return c, nil
}

// MayHavePostgres reports whether Load may find postgres_socket. It reads only the configuration, and only from a regular
// file, because a pipe or a terminal can be read only once. It leaves all errors to Load.
func MayHavePostgres(top Layer, environ []string) bool {
	environment, _ := readEnvironment(environ)
	layers := []Layer{environment.trimmed(), top.trimmed()}
	if file, _ := fileOf(layers); file != "" {
		if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
			return true
		}
		fromFile, _ := readFile(file, top.ConfigText)
		layers = append(layers, fromFile)
	}
	return slices.ContainsFunc(layers, func(l Layer) bool { return l.Values["postgres_socket"] != "" })
}

// load fills c, and continues after an error as far as it can. It leaves c.names nil if the file is unreadable.
func (c *Config) load(top Layer, environ []string) error {
	c.kubernetesAddr, c.from, c.values = kubernetesAddr(environ), map[string]string{}, map[string]string{}
	c.unattended = c.place == InPlugin && slices.Contains(environ, phrase.HostUnattended)
	environment, errs := readEnvironment(environ)
	errs = append(errs, unknownKeys(top)...)

	layers := []Layer{environment.trimmed(), top.trimmed()}
	var fromFile Layer
	if file, label := fileOf(layers); file != "" {
		var err error
		if fromFile, err = readFile(file, top.ConfigText); err != nil {
			return errors.Join(append(errs, fmt.Errorf("%s: %w", label, err))...)
		}
		errs = append(errs, unknownKeys(fromFile)...)
		c.emptyFile = len(fromFile.Values) == 0
		layers = append([]Layer{fromFile.trimmed()}, layers...)
	}
	for _, s := range Settings {
		if def := s.defaultAt(c.place); def != "" {
			if err := s.set(c, def); err != nil {
				errs = append(errs, fmt.Errorf("the default of %s, %q: %w", s.Key, def, err))
			}
		}
		for _, l := range layers {
			v, ok := l.Values[s.Key]
			if !ok {
				continue
			}
			c.from[s.Key], c.values[s.Key] = l.Label(s.Key), v
			err := s.apply(c, v)
			if err != nil {
				errs, c.invalid = append(errs, err), append(c.invalid, s.Key)
			}
		}
	}
	c.overrides = c.findOverrides(fromFile.trimmed())
	return errors.Join(append(errs, c.complete()...)...)
}

// apply sets a value that the user provided, or returns an error that explains why it is invalid.
func (s *Setting) apply(c *Config, v string) error {
	err := s.set(c, v)
	if err == nil {
		return nil
	}
	if backup.IsURL(strings.TrimSpace(v)) {
		v = backup.RedactURL(v)
	}
	shown := fmt.Sprintf("%q", Redact(v)) // truncated PEM text would otherwise hide the rest of the message
	if s.secret {
		shown = fmt.Sprintf("(%d characters, hidden)", len(v))
	}
	if errors.Is(err, errInvalidValue) {
		return fmt.Errorf("%s: invalid value %s; expected %s", c.from[s.Key], shown, s.allowed)
	}
	return fmt.Errorf("%s: invalid value %s; expected %s: %w", c.from[s.Key], shown, s.allowed, err)
}

// fileOf returns the configuration file named by the layer with the highest precedence, and that layer's
// label for the setting.
func fileOf(layers []Layer) (file, label string) {
	for _, l := range slices.Backward(layers) {
		if file := l.Values["config"]; file != "" {
			return file, l.Label("config")
		}
	}
	return "", ""
}

// source returns a setting's key and the origin of its value, for use within a sentence.
func (c *Config) source(key string) string {
	label := c.from[key]
	switch before, ok := strings.CutSuffix(label, ": "+key); {
	case label == key:
		return key
	case label == "":
		return key + " (by default)"
	case ok:
		return fmt.Sprintf("%s (%s)", key, before)
	}
	return fmt.Sprintf("%s (%s)", key, label)
}

// label returns the name of a setting for use at the start of an error message.
func (c *Config) label(key string) string { return cmp.Or(c.from[key], key) }

func keys() []string {
	all := make([]string, len(Settings))
	for i, s := range Settings {
		all[i] = s.Key
	}
	return all
}

// unknownKeys returns an error for each key that is not a setting.
func unknownKeys(l Layer) []error {
	var errs []error
	known := keys()
	for _, key := range slices.Sorted(maps.Keys(l.Values)) {
		if !slices.Contains(known, key) {
			errs = append(errs, fmt.Errorf("%s: unknown setting; %s", l.Label(key), adviseUnknown(key, strconv.Quote)))
		}
	}
	return errs
}

// AddrVariable is the environment variable that holds the agent address for CLI commands.
const AddrVariable = "CHORD_ADDR"

// These environment variables hold the credentials of CLI commands.
const (
	CACertVariable     = "CHORD_CACERT"
	ClientCertVariable = "CHORD_CLIENT_CERT"
	ClientKeyVariable  = "CHORD_CLIENT_KEY"
	TokenVariable      = "CHORD_TOKEN"
	TokenFileVariable  = "CHORD_TOKEN_FILE"
)

// ignoredVariables matches variables that begin with CHORD_ but are not settings: go-plugin's cookie, the
// variables of the CLI and of our tests, those that chord-plugin lock passes to its command, and those that
// Kubernetes sets in every container for a service whose name begins with "chord".
var ignoredVariables = regexp.MustCompile(`^(` + regexp.QuoteMeta(plugin.Handshake.MagicCookieKey) +
	`|` + strings.Join([]string{AddrVariable, CACertVariable, ClientCertVariable, ClientKeyVariable, TokenVariable, TokenFileVariable}, "|") + `|CHORD_TEST_.*|CHORD_LOCK_(KEY|SESSION|TOKEN)` +
	`|CHORD_(.*_)?(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?))$`)

// readEnvironment reads settings from NAME=value entries. An empty value counts as unset.
func readEnvironment(environ []string) (Layer, []error) {
	l := Layer{Values: map[string]string{}, Label: Variable}
	var errs []error
	known := make([]string, len(Settings))
	for i, s := range Settings {
		known[i] = s.Variable()
	}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		switch {
		case strings.HasPrefix(name, "\ufeffCHORD_"):
			errs = append(errs, fmt.Errorf("the environment variable %q begins with a byte-order mark; save its env file as UTF-8 without one", name))
		case !strings.HasPrefix(name, "CHORD_"), ignoredVariables.MatchString(name):
		case !slices.Contains(known, name):
			errs = append(errs, fmt.Errorf("the environment variable %s is not a setting; %s", name, adviseUnknown(strings.TrimPrefix(name, "CHORD_"), Variable)))
		case strings.TrimSpace(value) != "":
			l.Values[strings.ToLower(strings.TrimPrefix(name, "CHORD_"))] = value
		}
	}
	return l, errs
}

// Lookup returns the value of a variable in environ, or "".
func Lookup(environ []string, name string) string {
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}
