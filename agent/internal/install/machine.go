// Package install puts a bundle on the machine that it is for: it writes the agent's files and systemd's, and starts the
// agent. It never touches the files or the process of the server.
package install

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Service is the agent's systemd unit, and Account the name of its user and of its group.
const (
	Service = "chord-plugin.service"
	Account = "_chord-plugin"
)

// A Machine is the system on which a bundle is installed.
type Machine struct {
	// Root is the directory that stands for "/".
	Root string
	// Executable is the path of the running binary, and Units has the package's unit files by name.
	Executable string
	Units      map[string][]byte
	// Run runs a program. Its error includes the program's output.
	Run func(ctx context.Context, name string, args ...string) error
	// UserID and GroupID look up an account by name.
	UserID, GroupID func(name string) (int, error)
	// Addresses returns the addresses of the network interfaces, and Resolve those of a host name.
	Addresses func() ([]netip.Addr, error)
	Resolve   func(ctx context.Context, host string) ([]netip.Addr, error)
}

// ThisMachine returns the machine on which the process runs.
func ThisMachine(units map[string][]byte) (*Machine, error) {
	executable, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return &Machine{
		Root: "/", Executable: executable, Units: units,
		Run: run, UserID: userID, GroupID: groupID, Addresses: interfaceAddresses,
		Resolve: func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		},
	}, nil
}

func run(ctx context.Context, name string, args ...string) error {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return errors.New(strings.TrimSpace(fmt.Sprintf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)))
	}
	return nil
}

func userID(name string) (int, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(u.Uid)
}

func groupID(name string) (int, error) {
	g, err := user.LookupGroup(name)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(g.Gid)
}

func interfaceAddresses() ([]netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	var ips []netip.Addr
	for _, addr := range all {
		if prefix, err := netip.ParsePrefix(addr.String()); err == nil {
			ips = append(ips, prefix.Addr())
		}
	}
	return ips, err
}

func (m *Machine) path(name string) string { return filepath.Join(m.Root, name) }

func (m *Machine) has(name string) bool {
	_, err := os.Stat(m.path(name))
	return err == nil
}

// checkAddress returns an error unless the agent can listen on address, and the other machines reach it there. advice is
// the command that changes the address.
func (m *Machine) checkAddress(ctx context.Context, address, advice string) error {
	own, err := m.Addresses()
	if err != nil {
		return fmt.Errorf("list the addresses of this machine: %w", err)
	}
	ip, err := netip.ParseAddr(address)
	if err == nil && ip.IsLoopback() {
		return nil // This is a trial on one machine.
	}
	shown := address
	if err != nil {
		ip, err = m.listenAddress(ctx, address, advice)
		if err != nil {
			return err
		}
		shown = fmt.Sprintf("%s (%s)", address, ip)
	}
	if slices.Contains(own, ip) {
		return nil
	}
	own = slices.DeleteFunc(own, func(ip netip.Addr) bool { return ip.IsLoopback() || ip.IsLinkLocalUnicast() })
	return fmt.Errorf("the bundle is for the machine at %s, but this one has the addresses %v. Install this machine's own "+
		"bundle. If its address has changed, or init was given a wrong one, run: %s\n"+
		"If the others reach it through NAT, run: chord-plugin init -nat", shown, own, advice)
}

// listenAddress returns the address on which the agent would listen for a host name. Like a listener, it prefers IPv4.
func (m *Machine) listenAddress(ctx context.Context, host, advice string) (netip.Addr, error) {
	ips, err := m.Resolve(ctx, host)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("the bundle is for the machine %s, whose name does not resolve here: %w", host, err)
	}
	first := max(0, slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() }))
	ip := ips[first].Unmap()
	if ip.IsLoopback() {
		return ip, fmt.Errorf("%s resolves to %s here, where no other machine could reach the agent. Correct /etc/hosts, "+
			"or use the IP address: %s", host, ip, advice)
	}
	return ip, nil
}
