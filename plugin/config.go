package plugin

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
)

// DefaultStartTimeout is the default time that a plugin has to complete the handshake.
const DefaultStartTimeout = 30 * time.Second

// Config says which plugin to load and how. A copy of a service needs DataDir, Seeds, Expect, Secret and Restart.
//
// The fields up to Memory are settings of the node, and a zero value leaves the setting at its default. It is an error to
// give one of them in Configuration or Env as well.
type Config struct {
	// DataDir is the directory in which this copy keeps its data. It is the setting data_dir.
	DataDir string
	// Seeds are the gossip addresses of the copies, or one DNS name that resolves to all of them.
	Seeds []string
	// Expect is the number of copies that found the ring, usually 3.
	Expect int
	// Secret admits a copy to the ring, and encrypts its traffic. "chord-plugin keygen" prints one.
	Secret string
	// Name distinguishes this copy from the others. Default: the name in DataDir, or else the machine's.
	Name string
	// GossipAddr is the address at which the other copies find this one. It is the setting gossip_addr.
	GossipAddr string
	// Memory keeps this copy's data in memory instead of a directory.
	Memory bool
	// Configuration holds any other settings, with the same names and values as in the agent's configuration file.
	Configuration map[string]string

	// Restart starts a new process whenever the plugin dies or hangs: at once, and with a backoff of up to 30 seconds if it
	// keeps dying. Calls wait for the new process. A write that was in flight fails with UnknownOutcome, open
	// transactions fail with TxnConflict, and all locks are lost. The new process has the same binary and directories as
	// the first, on Linux even if an upgrade has replaced the binary's file.
	//
	// The client stops, which closes Done and fails its calls with Closed, in these cases:
	//
	//   - The binary or the data directory is lost, or all starts have failed for about a minute.
	//   - The new process is in another ring, as when the only member of an in-memory ring has died.
	//   - The node fails before it has served a call, as when its name is taken.
	//
	// Default: the client stops whenever the plugin dies or hangs.
	Restart bool
	// Log receives the plugin's log, and messages about its process. Default: warnings and errors go to slog.Default.
	Log *slog.Logger
	// Logger takes the place of Log in a host that uses hclog, as Vault does.
	Logger hclog.Logger

	// Path is the plugin's binary. A relative path is relative to the host's working directory; PATH is not searched.
	// Default: the host's own executable, whose main function must begin with a call of builtin.Main.
	Path string
	// Args are the arguments of the binary. Default: none.
	Args []string
	// SHA256 is the required checksum of the binary, in hex. Only the host should have write access to the
	// binary's directory, because the binary could otherwise be replaced between the check and the start.
	// Default: not checked.
	SHA256 string
	// Env lists the plugin's environment variables as NAME=value. The host's own environment is never
	// passed on, because it often contains secrets. Default: none.
	Env []string
	// StartTimeout is how long the process has to complete the handshake. The configuration step that
	// follows is bounded only by the context of Open. Default: DefaultStartTimeout.
	StartTimeout time.Duration
}

// complete validates cfg, and returns a copy that shares no memory with it. In the copy, Configuration has all settings,
// and Logger and StartTimeout are set.
func (cfg Config) complete() (Config, error) {
	if cfg.StartTimeout < 0 {
		return Config{}, backend.Errorf(backend.Invalid, "", "Config.StartTimeout is %v and must not be negative", cfg.StartTimeout)
	}
	cfg.StartTimeout = cmp.Or(cfg.StartTimeout, DefaultStartTimeout)
	for _, v := range cfg.Env {
		if strings.Index(v, "=") < 1 {
			return Config{}, backend.Errorf(backend.Invalid, "", "an element of Config.Env is not of the form NAME=value")
		}
	}
	cfg.Args, cfg.Env = slices.Clone(cfg.Args), slices.Clone(cfg.Env)
	var err error
	cfg.Logger, err = cfg.logger()
	if err != nil {
		return Config{}, err
	}
	cfg.Configuration, err = cfg.settings()
	if err != nil {
		return Config{}, backend.Errorf(backend.Invalid, "", "%w", err)
	}
	return cfg, nil
}

func (cfg Config) logger() (hclog.Logger, error) {
	switch {
	case cfg.Log != nil && cfg.Logger != nil:
		return nil, backend.Errorf(backend.Invalid, "", "both Config.Log and Config.Logger are set; give only one")
	case cfg.Logger != nil:
		return cfg.Logger, nil
	case cfg.Log != nil:
		return logTo(cfg.Log, hclog.Trace), nil
	}
	return logTo(slog.Default(), hclog.Warn), nil
}

// settings returns Configuration together with the settings that have fields of their own.
func (cfg Config) settings() (map[string]string, error) {
	var errs []error
	if slices.Contains(cfg.Seeds, "") {
		errs = append(errs, errors.New("an element of Config.Seeds is empty; give an address or a DNS name"))
	}
	all := map[string]string{}
	maps.Copy(all, cfg.Configuration)
	for _, s := range []struct {
		field, key, value string
		given             bool
	}{
		{"DataDir", "data_dir", cfg.DataDir, cfg.DataDir != ""},
		{"Seeds", "seeds", strings.Join(cfg.Seeds, ","), len(cfg.Seeds) > 0},
		{"Expect", "expect", strconv.Itoa(cfg.Expect), cfg.Expect != 0},
		{"Secret", "secret", cfg.Secret, cfg.Secret != ""},
		{"Name", "name", cfg.Name, cfg.Name != ""},
		{"GossipAddr", "gossip_addr", cfg.GossipAddr, cfg.GossipAddr != ""},
		{"Memory", "memory", "true", cfg.Memory},
	} {
		if !s.given {
			continue
		}
		if other := cfg.untypedSource(s.key); other != "" {
			errs = append(errs, fmt.Errorf("both Config.%s and %s are set; give only one", s.field, other))
		}
		all[s.key] = s.value
	}
	for key, value := range all {
		if !utf8.ValidString(key) || !utf8.ValidString(value) {
			errs = append(errs, fmt.Errorf("the setting %q is not valid UTF-8", key))
		}
	}
	return all, errors.Join(errs...)
}

// untypedSource says where in Configuration or Env a setting is given, or returns "".
func (cfg Config) untypedSource(key string) string {
	if _, ok := cfg.Configuration[key]; ok {
		return key + " in Config.Configuration"
	}
	variable := "CHORD_" + strings.ToUpper(key)
	if slices.ContainsFunc(cfg.Env, func(v string) bool { return strings.HasPrefix(v, variable+"=") }) {
		return variable + " in Config.Env"
	}
	return ""
}
