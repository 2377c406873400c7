package agent

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/hashicorp/go-sockaddr/template"
)

var errNoAddress = errors.New("the template gives no address on this machine; check the interface's name and addresses (GetInterfaceIP and GetPrivateIP skip loopback and link-local ones)")

// expandAddress evaluates the go-sockaddr template in the host of host:port, such as {{ GetPrivateIP }}:7946.
// It returns an address without a template unchanged.
func expandAddress(v string) (string, error) {
	if !strings.Contains(v, "{{") {
		return v, nil
	}
	host, port, ok := strings.CutLast(v, ":")
	if !ok || strings.Contains(port, "}}") {
		return "", errors.New("the port is missing; put a colon and the port after the template")
	}
	out, err := template.Parse(strings.Trim(host, "[]"))
	if err != nil {
		_, cause, found := strings.Cut(err.Error(), "sockaddr.Parse:") // the text before it repeats the template
		if !found {
			return "", fmt.Errorf("the template failed: %w", err)
		}
		return "", fmt.Errorf("the template failed at line %s", cause)
	}
	ips := strings.FieldsFunc(out, func(r rune) bool { return strings.ContainsRune(", \t\n", r) })
	for _, ip := range ips {
		if _, err := netip.ParseAddr(ip); err != nil {
			return "", fmt.Errorf(`the template gives %.80q, which is not an IP address; end it with | attr "address"`, out)
		}
	}
	switch len(ips) {
	case 0:
		return "", errNoAddress
	case 1:
		return net.JoinHostPort(ips[0], port), nil
	}
	return "", fmt.Errorf(`the template gives %d addresses (%s); select one with include, exclude or limit 1`, len(ips), strings.Join(ips, ", "))
}

// lateAddress is like optionalAddress, for a listener that the node can start without. It keeps a template that gives
// no address yet, which the listener must then expand.
func lateAddress(examplePort string, to func(*Config) *string) kind {
	k := optionalAddress(examplePort, to)
	set := k.set
	k.set = func(c *Config, v string) error {
		err := set(c, v)
		if !errors.Is(err, errNoAddress) {
			return err
		}
		*to(c) = v
		_, port, _ := strings.CutLast(v, ":")
		return checkAddress("localhost:" + port)
	}
	return k
}

// seedAddresses makes a kind that takes a list of gossip addresses accept a template, or a host alone, in each of them.
func seedAddresses(k kind) kind {
	set := k.set
	k.set = func(c *Config, v string) error {
		var addrs []string
		pending := ""
		for field := range strings.SplitSeq(v, ",") {
			if pending += field; strings.Count(pending, "{{") > strings.Count(pending, "}}") {
				pending += "," // the comma is part of a template
				continue
			}
			addr, err := expandAddress(withPort(strings.TrimSpace(pending), gossipPort))
			if err != nil {
				return err
			}
			addrs, pending = append(addrs, addr), ""
		}
		if pending != "" {
			return errors.New("a template lacks its closing }}")
		}
		return set(c, strings.Join(addrs, ","))
	}
	return k
}
