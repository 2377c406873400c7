package plugin

import (
	"fmt"
	"log/slog"
	"strings"
)

const hidden = "[hidden]"

// printedConfig is a Config without the methods that print it.
type printedConfig Config

// Format prints cfg without Secret and the values in Configuration and Env, any of which may be a credential.
func (cfg Config) Format(f fmt.State, verb rune) {
	fmt.Fprintf(f, fmt.FormatString(f, verb), cfg.printed())
}

// LogValue hides the same from package slog. Encoding cfg as JSON hides nothing, and neither does a JSON log of a
// struct that contains it.
func (cfg Config) LogValue() slog.Value { return slog.AnyValue(cfg.printed()) }

func (cfg Config) printed() printedConfig {
	p := printedConfig(cfg)
	p.Configuration, p.Env = map[string]string{}, nil
	if cfg.Secret != "" {
		p.Secret = hidden
	}
	for key := range cfg.Configuration {
		p.Configuration[key] = hidden
	}
	for _, v := range cfg.Env {
		p.Env = append(p.Env, v[:strings.Index(v, "=")+1]+hidden)
	}
	return p
}
