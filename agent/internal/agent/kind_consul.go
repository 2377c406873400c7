package agent

import (
	"regexp"
	"strings"
)

// This file parses the settings that correspond to those of a Consul agent.

var (
	datacenterName = regexp.MustCompile(`^[a-z0-9_-]{1,128}$`)
	tokenSecret    = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
)

func datacenter() kind {
	return kind{allowed: "1 to 128 lowercase letters, digits, hyphens and underscores", set: func(c *Config, v string) error {
		if !datacenterName.MatchString(v) {
			return errInvalidValue
		}
		c.datacenter = v
		return nil
	}}
}

func initialToken() kind {
	return kind{secret: true, allowed: "a random UUID (generate one with uuidgen)", set: func(c *Config, v string) error {
		if !tokenSecret.MatchString(v) || strings.HasPrefix(v, "00000000-0000-") { // the built-in IDs are reserved
			return errInvalidValue
		}
		c.initialToken = v
		return nil
	}}
}

func defaultToken() kind {
	return kind{secret: true, allowed: "the secret of an ACL token, which is a UUID", set: func(c *Config, v string) error {
		if !tokenSecret.MatchString(v) {
			return errInvalidValue
		}
		c.defaultToken = v
		return nil
	}}
}
