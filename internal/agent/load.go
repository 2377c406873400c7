package agent

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/plugin"
)

// Layer is one source of settings: values by key, and what the source calls a
// key.
type Layer struct {
	Values map[string]string
	Label  func(key string) string
}

// Load reads the configuration from the top Layer (flags, or a host's map), the
// environment, a file if either names one, and the defaults, in this order of
// precedence. Every value that is given is checked, also one that another
// overrides, and all that is wrong is in the error, which shows no secrets.
func Load(top Layer, environ []string, place Place) (*Config, error) {
	c, err := load(top, environ, place)
	return c, RedactError(err)
}

func load(top Layer, environ []string, place Place) (*Config, error) {
	c := &Config{place: place, from: map[string]string{}, values: map[string]string{}}
	environment, errs := readEnvironment(environ)
	errs = append(errs, unknownKeys(top)...)

	layers := []Layer{environment.trimmed(), top.trimmed()}
	if file, label := fileOf(layers); file != "" {
		fromFile, err := readFile(file)
		if err != nil {
			return nil, errors.Join(append(errs, fmt.Errorf("%s: %w", label, err))...)
		}
		errs = append(errs, unknownKeys(fromFile)...)
		c.emptyFile = len(fromFile.Values) == 0
		layers = append([]Layer{fromFile.trimmed()}, layers...)
	}
	for _, s := range Settings {
		def, ok := hostDefaults[s.Key]
		if !ok || c.place == Standalone {
			def = s.def
		}
		if def != "" {
			if err := s.set(c, def); err != nil {
				errs = append(errs, fmt.Errorf("the default of %s, %q: %w", s.Key, def, err))
			}
		}
		for _, l := range layers {
			if v, ok := l.Values[s.Key]; ok {
				c.from[s.Key], c.values[s.Key] = l.Label(s.Key), v
				errs = append(errs, s.refuse(c, v))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return c, c.complete()
}

// refuse sets a value that somebody gave, or says what is wrong with it.
func (s *Setting) refuse(c *Config, v string) error {
	err := s.set(c, v)
	if err == nil {
		return nil
	}
	shown := fmt.Sprintf("%q", v)
	if s.secret {
		shown = fmt.Sprintf("%d characters that are not shown here", len(v))
	}
	if errors.Is(err, errRefused) {
		return fmt.Errorf("%s: it is %s; allowed is %s", c.from[s.Key], shown, s.allowed)
	}
	return fmt.Errorf("%s: it is %s; allowed is %s: %w", c.from[s.Key], shown, s.allowed, err)
}

// trimmed returns the layer without what is around its values by accident: the carriage
// return of an env file that Windows has saved, and blanks where they can mean nothing.
func (l Layer) trimmed() Layer {
	values := maps.Clone(l.Values)
	for _, s := range Settings {
		v, ok := values[s.Key]
		if !ok {
			continue
		}
		if values[s.Key] = strings.TrimRight(v, "\r\n"); !s.blanks {
			values[s.Key] = strings.TrimSpace(v)
		}
	}
	return Layer{Values: values, Label: l.Label}
}

// fileOf returns the file that the topmost layer names, and what the layer calls that.
func fileOf(layers []Layer) (file, label string) {
	for _, l := range slices.Backward(layers) {
		if file := l.Values["config"]; file != "" {
			return file, l.Label("config")
		}
	}
	return "", ""
}

// source names a setting with where its value comes from, for the middle of a sentence.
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

// label names a setting at the beginning of an error about it.
func (c *Config) label(key string) string { return cmp.Or(c.from[key], key) }

func keys() []string {
	all := make([]string, len(Settings))
	for i, s := range Settings {
		all[i] = s.Key
	}
	return all
}

// unknownKeys returns an error for each key that is no setting.
func unknownKeys(l Layer) []error {
	var errs []error
	known := keys()
	for _, key := range slices.Sorted(maps.Keys(l.Values)) {
		if !slices.Contains(known, key) {
			errs = append(errs, fmt.Errorf("%s: there is no such setting; did you mean %q?", l.Label(key), Nearest(key, known)))
		}
	}
	return errs
}

// AddrVariable says which agent the commands call.
const AddrVariable = "CHORD_ADDR"

// These variables say how the commands call it.
const (
	CACertVariable     = "CHORD_CACERT"
	ClientCertVariable = "CHORD_CLIENT_CERT"
	ClientKeyVariable  = "CHORD_CLIENT_KEY"
	TokenVariable      = "CHORD_TOKEN"
	TokenFileVariable  = "CHORD_TOKEN_FILE"
)

// foreign are variables that begin like settings and are none: go-plugin's cookie, what
// the commands use, what our own tests use, what chord-plugin lock tells its command, and
// what Kubernetes sets in every container for a service whose name begins with "chord".
var foreign = regexp.MustCompile(`^(` + regexp.QuoteMeta(plugin.Handshake.MagicCookieKey) +
	`|` + strings.Join([]string{AddrVariable, CACertVariable, ClientCertVariable, ClientKeyVariable, TokenVariable, TokenFileVariable}, "|") + `|CHORD_TEST_.*|CHORD_LOCK_(KEY|SESSION|TOKEN)` +
	`|CHORD_(.*_)?(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?))$`)

// readEnvironment takes the settings from variables NAME=value. An empty value
// is one that is not set.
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
			errs = append(errs, fmt.Errorf("the environment variable %q begins with a byte-order mark; save the file that it comes from as UTF-8 without one", name))
		case !strings.HasPrefix(name, "CHORD_"), foreign.MatchString(name):
		case !slices.Contains(known, name):
			errs = append(errs, fmt.Errorf("the environment variable %s is no setting; did you mean %s?", name, Nearest(name, known)))
		case strings.TrimSpace(value) != "":
			l.Values[strings.ToLower(strings.TrimPrefix(name, "CHORD_"))] = value
		}
	}
	return l, errs
}

// Lookup returns a variable of the environment, or "".
func Lookup(environ []string, name string) string {
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}
