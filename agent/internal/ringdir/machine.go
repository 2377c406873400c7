package ringdir

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

// The ports of every machine.
const (
	gossipPort  = "7946"
	meshPort    = "7947"
	httpPort    = "8500"
	metricsPort = "9500"
)

// A Machine runs one member.
type Machine struct {
	Name string `json:"name"`
	// Address is an IP address or a host name.
	Address string `json:"address"`
	Zone    string `json:"zone,omitempty"`
}

var (
	// A machine's name is also that of its bundle, which a shell and scp must take literally.
	machineName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	// The last label of a host name begins with a letter, which rules out a mistyped IPv4 address.
	hostName = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$`)
)

// ParseMachine parses [NAME=]ADDRESS[@ZONE]. It leaves an omitted name empty.
func ParseMachine(text string) (Machine, error) {
	var m Machine
	name, rest, hasName := strings.Cut(agent.TrimSpace(text), "=")
	if hasName {
		m.Name = name
	} else {
		rest = name
	}
	address, zone, hasZone := strings.Cut(rest, "@")
	m.Address, m.Zone = canonicalAddress(address), zone
	err := m.named().check()
	if hasName && name == "" || hasZone && zone == "" {
		err = errors.New("expected ADDRESS, NAME=ADDRESS or NAME=ADDRESS@ZONE")
	}
	if !hasName && !strings.ContainsAny(m.Address, ".:") && strings.Contains(zone, ".") && err == nil {
		err = fmt.Errorf("what follows @ is the zone, so leave out the user of ssh. If %s is the address, write %[1]s=%s", address, rest)
	}
	if _, isHost := bundle.Hosts[m.Address]; isHost && !hasName && !hasZone {
		err = fmt.Errorf("to name the server, write -for %s. If that is a host name, write %[1]s=%[1]s", m.Address)
	}
	if err != nil {
		return Machine{}, fmt.Errorf("invalid machine %q: %w", text, err)
	}
	return m, nil
}

// canonicalAddress returns the one spelling of an address by which machines are compared.
func canonicalAddress(address string) string {
	if ip, err := netip.ParseAddr(strings.Trim(address, "[]")); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(address, "."))
}

// named returns the machine with its address as the default of its name.
func (m Machine) named() Machine {
	fallback := m.Address
	if strings.Contains(fallback, ":") {
		fallback = "ip-" + strings.ReplaceAll(fallback, ":", "-")
	}
	m.Name = cmp.Or(m.Name, fallback)
	return m
}

func (m Machine) check() error {
	if err := checkAddress(m.Address); err != nil {
		return err
	}
	if !machineName.MatchString(m.Name) {
		return errors.New("a name has up to 64 letters, digits, dots, hyphens and underscores; give one, as in a=" + m.Address)
	}
	if m.Zone == "" {
		return nil
	}
	if net.ParseIP(m.Zone) != nil {
		return errors.New("what follows @ is the zone, so leave out the user of ssh")
	}
	return agent.CheckValue("zone", m.Zone)
}

func checkAddress(address string) error {
	ip, err := netip.ParseAddr(address)
	isIP := err == nil
	_, _, err = net.SplitHostPort(address)
	hasPort := err == nil
	switch {
	case isIP && (ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != ""):
		return errors.New("give the address at which the other machines reach this one")
	case isIP, hostName.MatchString(address):
		return nil
	case strings.ContainsAny(address, ", "):
		return errors.New("give each machine as an argument of its own, without commas")
	case hasPort:
		return errors.New("give only the address, without a scheme or a port")
	}
	return errors.New("the address is neither an IP address nor a host name")
}

// is reports whether text is the machine's name or address. File systems may ignore the case of a bundle's name.
func (m Machine) is(text string) bool {
	return strings.EqualFold(m.Name, text) || m.Address == canonicalAddress(text)
}

// String returns the machine as ParseMachine accepts it.
func (m Machine) String() string { return strings.TrimSuffix(m.Name+"="+m.Address+"@"+m.Zone, "@") }

func (m Machine) at(port string) string { return net.JoinHostPort(m.Address, port) }

// URL returns the address of the machine's HTTP API.
func (m Machine) URL() string { return "https://" + m.at(httpPort) }

// BundleFile returns the name of the machine's bundle.
func (m Machine) BundleFile() string { return m.Name + ".bundle" }
