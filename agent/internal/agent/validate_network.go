package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// checkListeners checks that the agent could listen on its addresses, if no other process does.
func (v *validation) checkListeners() error {
	var errs []error
	addrs := v.listeners()
	keys := slices.DeleteFunc([]string{"gossip_addr", "mesh_addr", "http_addr", "metrics_addr"}, func(key string) bool {
		return addrs[key] == "" || v.hasInvalid(key)
	})
	for i, key := range keys {
		err := v.checkLocal(addrs[key])
		for _, earlier := range keys[:i] {
			if overlap(addrs[key], addrs[earlier]) {
				err = fmt.Errorf("%s overlaps with %s, which is %s; each needs its own port", addrs[key], earlier, addrs[earlier])
			}
		}
		if key == "metrics_addr" { // The node starts without it.
			v.warn(v.blame(key, err))
		} else {
			errs = append(errs, v.blame(key, err))
		}
	}
	for _, a := range [][2]string{{"gossip_advertise", v.node.GossipAdvertise}, {"mesh_advertise", v.node.MeshAdvertise}} {
		if a[1] != "" {
			_, err := v.resolve(a[1])
			v.warn(v.blame(a[0], err)) // A member that has a ring starts anyway.
		}
	}
	return errors.Join(errs...)
}

// overlap reports whether one of two addresses takes the other's port on all interfaces. checkPorts rejects equal ones.
func overlap(a, b string) bool {
	_, portA, _ := strings.CutLast(a, ":")
	_, portB, _ := strings.CutLast(b, ":")
	return a != b && portA == portB && portA != "0" && (isUnspecified(a) || isUnspecified(b))
}

// resolve returns the IP address that a listener on addr would use.
func (v *validation) resolve(addr string) (net.IP, error) {
	addr, err := expandAddress(addr) // See lateAddress.
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(v.names.listenAddr(addr))
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
	if err != nil {
		return nil, fmt.Errorf("%w; correct the name, or use an IP address", err)
	}
	firstIPv4 := slices.IndexFunc(ips, func(ip net.IP) bool { return ip.To4() != nil })
	return ips[max(0, firstIPv4)], nil
}

// checkLocal returns an error unless addr belongs to this machine.
func (v *validation) checkLocal(addr string) error {
	ip, err := v.resolve(addr)
	if err != nil || ip.IsUnspecified() {
		return err
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		v.warn(fmt.Errorf("cannot list this machine's addresses, so the listen addresses are unchecked: %w", err))
		return nil
	}
	var choices []string
	for _, one := range own {
		network, ok := one.(*net.IPNet)
		switch {
		case !ok:
		case network.IP.Equal(ip), network.IP.IsLoopback() && network.Contains(ip):
			return nil
		case !network.IP.IsLinkLocalUnicast():
			choices = append(choices, network.IP.String())
		}
	}
	return fmt.Errorf("this machine does not have the address %s; use one that it has: %s", ip, strings.Join(choices, ", "))
}

// checkPEMFiles reports every unreadable file, whereas loading a certificate stops at the first.
func (v *validation) checkPEMFiles() error {
	ca, cert, key := v.pemFiles("tls", v.tlsCA, v.tlsCert, v.tlsKey)
	httpCA, httpCert, httpKey := v.pemFiles("http_tls", v.httpTLSCA, v.httpTLSCert, v.httpTLSKey)
	var errs []error
	for _, file := range []pemFile{ca, cert, key, httpCA, httpCert, httpKey} {
		if file.path != "" {
			_, err := file.read()
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// checkMeshCertificate checks a member's certificate as the nodes that dial it do.
func (v *validation) checkMeshCertificate() error {
	if v.certificate == nil || v.node.Role != chord.RoleMember {
		return nil
	}
	leaf := v.certificate.current.Load().pair.Leaf
	if pki.MayBe(leaf, false) && !pki.MayBe(leaf, true) {
		return v.blame("tls_cert", fmt.Errorf("%s is for a client, but this node is a member; "+
			"create a certificate with chord-plugin tls cert, without -client", v.tlsCert))
	}
	addr := cmp.Or(v.node.MeshAdvertise, v.node.MeshAddr)
	if v.certificate.peerName != "" || isUnspecified(addr) { // deriveAddresses reports the latter.
		return nil
	}
	host, _, _ := net.SplitHostPort(addr)
	if v.node.MeshAdvertise == "" { // The mesh then advertises the IP address of its listener.
		ip, err := v.resolve(addr)
		if err != nil {
			return nil // checkListeners reports it.
		}
		host = ip.String()
	}
	err := leaf.VerifyHostname(host)
	if err != nil {
		return v.blame("tls_cert", fmt.Errorf("other nodes would reject %s: %w; "+
			"use this machine's certificate, or create one for %s with chord-plugin tls cert", v.tlsCert, err, host))
	}
	return nil
}

// checkHTTPCertificate checks the certificate of the HTTP API as its callers do.
func (v *validation) checkHTTPCertificate() error {
	if v.httpCertificate == nil {
		return nil
	}
	loaded := v.httpCertificate.current.Load()
	host, _, _ := net.SplitHostPort(v.httpAddr)
	if host != "" && !isUnspecified(v.httpAddr) && loaded.pair.Leaf.VerifyHostname(host) != nil {
		v.warn(v.blame("http_tls_cert", fmt.Errorf("%s is not valid for %s; "+
			"add that address to the certificate, or call the agent by a name that it has", v.httpTLSCert, host)))
	}
	if end := loaded.expires(); time.Now().After(end) { // The agent would start, but nobody could call it.
		return v.blame("http_tls_cert", fmt.Errorf("%s or its CA expired at %s; renew it, or correct this machine's clock",
			v.httpTLSCert, end.UTC().Format(time.RFC3339)))
	}
	return nil
}
