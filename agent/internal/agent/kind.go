package agent

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
)

// errInvalidValue rejects a value without further detail. The message then only says what is expected.
var errInvalidValue = errors.New("refused")

// Each of the following constructors returns a kind of setting. The to argument selects the field of Config
// that receives the value.

func path(to func(*Config) *string) kind {
	return kind{allowed: "a path", isPath: true, set: func(c *Config, v string) error {
		switch {
		case conftext.HasPEM(v):
			return errors.New("this is the content of a PEM file; save it in a file, and give that file's path")
		case v == "" || strings.ContainsFunc(v, unicode.IsControl):
			return errInvalidValue
		case len(v) > 1 && strings.ContainsRune("\"'`", rune(v[0])) && v[len(v)-1] == v[0]:
			return errors.New("the value includes quotes, perhaps from an env file; remove them")
		case v == "~" || strings.HasPrefix(v, "~/"):
			return errors.New("only a shell expands ~; use the full path")
		}
		*to(c) = v
		return nil
	}}
}

func name(to func(*Config) *string) kind {
	return kind{allowed: fmt.Sprintf("1 to %d bytes of printable text without spaces", gossip.MaxName), set: func(c *Config, v string) error {
		if v == "" || len(v) > gossip.MaxName || !utf8.ValidString(v) || strings.ContainsFunc(v, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }) {
			return errInvalidValue
		}
		*to(c) = v
		return nil
	}}
}

func zone(to func(*Config) *string) kind {
	return kind{allowed: fmt.Sprintf("1 to %d letters, digits, hyphens, underscores and dots, starting and ending with a letter or digit", ring.MaxZone), set: func(c *Config, v string) error {
		if ring.CheckZone(v) != nil {
			return errInvalidValue
		}
		*to(c) = v
		return nil
	}}
}

func choice[T ~string](to func(*Config) *T, values ...T) kind {
	words := make([]string, len(values))
	for i, v := range values {
		words[i] = string(v)
	}
	last := len(words) - 1
	return kind{allowed: strings.Join(words[:last], ", ") + " or " + words[last], set: func(c *Config, v string) error {
		v = strings.ToLower(v)
		if !slices.Contains(values, T(v)) {
			return errInvalidValue
		}
		*to(c) = T(v)
		return nil
	}}
}

func boolean(to func(*Config) *bool) kind {
	return kind{allowed: "true or false", Boolean: true, set: func(c *Config, v string) error {
		v = strings.ToLower(v)
		if v != "true" && v != "false" {
			return errInvalidValue
		}
		*to(c) = v == "true"
		return nil
	}}
}

func integer(lo, hi int, to func(*Config) *int) kind {
	return kind{allowed: fmt.Sprintf("%d to %d", lo, hi), set: func(c *Config, v string) error {
		n, err := strconv.Atoi(v)
		if err != nil || n < lo || n > hi {
			return errInvalidValue
		}
		*to(c) = n
		return nil
	}}
}

// Bounds of a rate, in bytes per second.
const (
	minRate = 1 << 10
	maxRate = 64 << 30
)

// size accepts a number of bytes, with or without a unit.
func size(lo, hi int, allowed string, to func(*Config) *int) kind {
	return kind{allowed: allowed, set: func(c *Config, v string) error {
		n, err := conftext.ParseBytes(v, lo, hi)
		if errors.Is(err, conftext.ErrOutOfRange) {
			return errInvalidValue
		}
		if err != nil {
			return err
		}
		*to(c) = n
		return nil
	}}
}

func valueSize(to func(*Config) *int) kind {
	return size(1, 15<<20, "1 to 15728640 bytes (15MiB)", to)
}

// rate accepts a rate in bytes per second.
func rate(to func(*Config) *int) kind {
	return size(minRate, maxRate, "1KiB to 64GiB, or a number of bytes", to)
}

// rateOrAuto is like rate, but also accepts "auto". That is stored as 0, which selects adaptive throttling.
func rateOrAuto(to func(*Config) *int) kind {
	k := rate(to)
	number := k.set
	k.allowed = "auto, " + k.allowed
	k.set = func(c *Config, v string) error {
		if strings.EqualFold(v, "auto") {
			*to(c) = 0
			return nil
		}
		return number(c, v)
	}
	return k
}

// Bounds of dead_member_reap_after. The ring should not replace a member that is only restarting.
const minReap, maxReap = time.Second, 30 * 24 * time.Hour

func reapAfter() kind {
	return kind{allowed: "1s to 720h, or off", set: func(c *Config, v string) error {
		if strings.EqualFold(v, "off") {
			c.node.ReapAfter = -1
			return nil
		}
		d, err := time.ParseDuration(v)
		if err != nil || d < minReap || d > maxReap {
			return errInvalidValue
		}
		c.node.ReapAfter = d
		return nil
	}}
}

// upToADay accepts a duration between a second and a day.
func upToADay(to func(*Config) *time.Duration) kind {
	return kind{allowed: "1s to 24h", set: func(c *Config, v string) error {
		d, err := time.ParseDuration(v)
		if err != nil || d < time.Second || d > 24*time.Hour {
			return errInvalidValue
		}
		*to(c) = d
		return nil
	}}
}

// address accepts host:port, where the host may be a template. Without a host, it means all interfaces. Port 0 picks
// a free port. The help shows examplePort.
func address(examplePort string, to func(*Config) *string) kind {
	return kind{allowed: "host:port, such as 127.0.0.1:" + examplePort, set: func(c *Config, v string) error {
		v, err := expandAddress(v)
		if err != nil {
			return err
		}
		if strings.HasPrefix(v, ":") && strings.Count(v, ":") == 1 {
			v = "0.0.0.0" + v
		}
		if err := checkAddress(v); err != nil {
			return err
		}
		*to(c) = v
		return nil
	}}
}

// nodeAddress is like address, but also accepts a host alone, which gets defaultPort.
func nodeAddress(examplePort, defaultPort string, to func(*Config) *string) kind {
	k := address(examplePort, to)
	k.allowed += ", or a host alone"
	set := k.set
	k.set = func(c *Config, v string) error { return set(c, withPort(v, defaultPort)) }
	return k
}

// withPort adds port to v if that is clearly a host alone. It leaves anything else to checkAddress.
func withPort(v, port string) string {
	switch {
	case net.ParseIP(v) != nil && !endsLikePort(v):
		return net.JoinHostPort(v, port)
	case strings.HasSuffix(v, "}}"), strings.HasPrefix(v, "[") && strings.HasSuffix(v, "]"),
		checkHost(v) == nil && strings.Trim(v, "0123456789") != "":
		return v + ":" + port
	}
	return v
}

// endsLikePort reports whether an IPv6 address, such as ::1:8500, may be meant as a shorter one and a port.
func endsLikePort(ip string) bool {
	host, port, _ := strings.CutLast(ip, ":")
	return len(port) > 3 && strings.Trim(port, "0123456789") == "" && net.ParseIP(host) != nil
}

// optionalAddress is like address, but also accepts an empty value, which disables the listener.
func optionalAddress(examplePort string, to func(*Config) *string) kind {
	k := address(examplePort, to)
	k.allowed += ", or empty"
	set := k.set
	k.set = func(c *Config, v string) error {
		if v == "" {
			*to(c) = ""
			return nil
		}
		return set(c, v)
	}
	return k
}

func checkAddress(v string) error {
	host, port, err := net.SplitHostPort(v)
	if right := Bracketed(v); err != nil && right != "" {
		return fmt.Errorf("put an IPv6 address in brackets, as in %s", right)
	}
	switch scheme, _, isURL := strings.Cut(v, "://"); {
	case isURL:
		return fmt.Errorf("this is not a URL; remove %s://", scheme)
	case strings.HasPrefix(v, "provider="):
		return errors.New("cloud auto-join is not supported; use a DNS name that resolves to the members")
	case strings.Contains(v, "$"):
		return errors.New("variables are not expanded here; use the setting's own CHORD_ variable, or a template")
	case strings.ContainsFunc(v, unicode.IsSpace):
		return errors.New("it contains a space")
	case strings.ContainsAny(v, `"'`):
		return errors.New("the value includes quotes; remove them")
	case err != nil && strings.Trim(v, "0123456789") != "" && (!strings.Contains(v, ":") || strings.HasSuffix(v, "]")):
		return errors.New("the port is missing")
	case err != nil:
		return errInvalidValue
	case strings.Contains(host, "/") || strings.Count(host, ".") > 1 && strings.Trim(host, "0123456789.") == "" && net.ParseIP(host) == nil:
		return fmt.Errorf("%q is not an IP address or a host name", host)
	}
	if host == "" {
		return errors.New("the host is missing")
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return errors.New("the port must be 0 to 65535")
	}
	return nil
}

// Bracketed returns the correctly bracketed form of addr if it contains a bare IPv6 address, and ""
// otherwise.
func Bracketed(addr string) string {
	if ip := net.ParseIP(addr); ip != nil && ip.To4() == nil && !strings.HasPrefix(addr, "[") {
		if endsLikePort(addr) {
			host, port, _ := strings.CutLast(addr, ":")
			return net.JoinHostPort(host, port)
		}
		return "[" + addr + "]:8500"
	}
	if host, port, ok := strings.CutLast(addr, ":"); ok && strings.Contains(host, ":") && net.ParseIP(host) != nil {
		return net.JoinHostPort(host, port)
	}
	return ""
}

// list accepts up to limit comma-separated values that pass check. what describes the values in the help.
func list(limit int, what string, check func(string) error, to func(*Config) *[]string) kind {
	return kind{List: true, allowed: fmt.Sprintf("up to %d %s, separated by commas", limit, what), set: func(c *Config, v string) error {
		var all []string
		for field := range strings.SplitSeq(v, ",") {
			field = TrimSpace(field)
			if err := check(field); errors.Is(err, errInvalidValue) {
				return err
			} else if err != nil {
				return fmt.Errorf("%q: %w", field, err)
			}
			all = append(all, field)
		}
		if len(all) > limit {
			return errInvalidValue
		}
		*to(c) = all
		return nil
	}}
}

func checkSeed(v string) error {
	if err := checkAddress(v); err != nil {
		return err
	}
	if strings.HasSuffix(v, ":0") {
		return errors.New("cannot connect to port 0")
	}
	return nil
}

// checkHost accepts a host name without a port. IP addresses do not need to be listed.
func checkHost(v string) error {
	if v == "" || strings.ContainsFunc(v, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(".-_", r)
	}) {
		return errInvalidValue
	}
	return nil
}

// minTokenLen is the minimum length of a recovery token, so that it cannot be guessed.
const minTokenLen = 20

func recoveryToken() kind {
	return kind{secret: true, allowed: fmt.Sprintf("%d to 256 printable characters without spaces (generate one with uuidgen or chord-plugin keygen)", minTokenLen), set: func(c *Config, v string) error {
		if len(v) < minTokenLen || len(v) > 256 || strings.ContainsFunc(v, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return errInvalidValue
		}
		c.recoveryToken = v
		return nil
	}}
}

// maxGossipKeys allows a key rotation to start before the previous one has finished.
const maxGossipKeys = 4

func gossipKeys() kind {
	allowed := fmt.Sprintf("16, 24 or 32 bytes in base64, or up to %d such keys, separated by commas", maxGossipKeys)
	return kind{List: true, secret: true, allowed: allowed, set: func(c *Config, v string) error {
		var keys [][]byte
		for field := range strings.SplitSeq(v, ",") {
			key, err := base64.StdEncoding.DecodeString(TrimSpace(field))
			if err != nil || !slices.Contains([]int{16, 24, 32}, len(key)) {
				return errInvalidValue
			}
			keys = append(keys, key)
		}
		if len(keys) > maxGossipKeys {
			return errInvalidValue
		}
		c.node.GossipKeys = keys
		return nil
	}}
}
