package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const (
	// addressesName is the file in the data directory that holds the last addresses of the host names.
	addressesName = "ADDRESSES"
	// startLookupTimeout is how long a start waits for DNS before it uses that file.
	startLookupTimeout = 2 * time.Second
	// A running node looks up its host names every lookupInterval, and more often while one fails.
	lookupInterval      = 30 * time.Second
	lookupRetryInterval = 5 * time.Second
	// maxKnownAddresses bounds the addresses that are kept for one name.
	maxKnownAddresses = 8
)

// hostNames lets a member start and find its ring while DNS is down, as it may be after a power failure. It
// remembers the addresses of the host names in the settings.
type hostNames struct {
	lookup func(ctx context.Context, host string) ([]string, error)
	path   string // empty without a data directory
	// own holds the names, and whether each is one that this node listens on or advertises in gossip.
	own map[string]bool
	// known is the content of the file, and standIns that part of it which this start uses in place of DNS.
	known, standIns map[string][]string
}

// newHostNames returns the host names in the settings.
func (c *Config) newHostNames() *hostNames {
	h := &hostNames{lookup: net.DefaultResolver.LookupHost, own: map[string]bool{}}
	if c.node.DataDir != "" {
		h.path = filepath.Join(c.node.DataDir, addressesName)
	}
	h.add(false, c.node.Seeds...)
	h.add(false, c.node.MeshAdvertise)
	h.add(true, c.node.GossipAddr, c.node.GossipAdvertise, c.node.MeshAddr, c.httpAddr)
	return h
}

// add adds the host names in addrs. It must not be called once watch runs.
func (h *hostNames) add(own bool, addrs ...string) {
	for _, addr := range addrs {
		host, _, _ := net.SplitHostPort(addr)
		if _, err := netip.ParseAddr(host); err != nil && host != "" {
			h.own[host] = h.own[host] || own
		}
	}
}

// recall reads the file, and takes from it the names that do not resolve now. They include the seeds of a
// StatefulSet, which are added later.
func (h *hostNames) recall() {
	text, err := os.ReadFile(h.path)
	if err != nil || json.Unmarshal(text, &h.known) != nil {
		h.known = nil // the next lookups replace it
		return
	}
	_, failed := h.lookUpAll(context.Background(), maps.Keys(h.known), startLookupTimeout)
	h.standIns = map[string][]string{}
	for host := range failed {
		h.standIns[host] = h.known[host]
	}
}

// lookUpAll looks up the hosts at once. A seed that DNS says does not exist is in neither result: it has been
// removed, and its address may belong to another ring by now.
func (h *hostNames) lookUpAll(
	ctx context.Context, hosts iter.Seq[string], timeout time.Duration,
) (map[string][]string, map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	found, failed := map[string][]string{}, map[string]error{}
	var mu sync.Mutex
	var lookups sync.WaitGroup
	for host := range hosts {
		lookups.Go(func() {
			addrs, err := h.lookup(ctx, host)
			if err == nil && h.own[host] {
				err = h.checkNotLoopback(host, addrs)
			}
			dns, ok := errors.AsType[*net.DNSError](err)
			removed := ok && dns.IsNotFound && !h.own[host]
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				slices.Sort(addrs)
				found[host] = addrs[:min(len(addrs), maxKnownAddresses)]
			} else if !removed {
				failed[host] = err
			}
		})
	}
	lookups.Wait()
	return found, failed
}

// checkNotLoopback fails if a name has moved to a loopback address, where no other machine could reach the node. Some
// systems add that to /etc/hosts at each boot.
func (h *hostNames) checkNotLoopback(host string, addrs []string) error {
	i, last := slices.IndexFunc(addrs, isLoopbackIP), h.known[host]
	if i < 0 || len(last) == 0 || slices.ContainsFunc(last, isLoopbackIP) {
		return nil
	}
	return fmt.Errorf("%s now resolves to %s here, so the node keeps its last address; correct /etc/hosts, and whatever writes it", host, addrs[i])
}

func isLoopbackIP(addr string) bool { return net.ParseIP(addr).IsLoopback() }

// diagnoseLoopback reports the same of a node without a last address, if other names lead to other machines.
func (h *hostNames) diagnoseLoopback(found map[string][]string) (warnings []problem.Problem) {
	hasRemoteSeed := false
	for _, host := range slices.Sorted(maps.Keys(found)) {
		switch isLocal := slices.ContainsFunc(found[host], isLoopbackIP); {
		case !isLocal && !h.own[host]:
			hasRemoteSeed = true
		case isLocal && h.own[host] && host != "localhost":
			warnings = append(warnings, problem.DNSFailing.About(host, "%s resolves to a loopback address here, where no other machine "+
				"can reach this node. Correct /etc/hosts, and whatever writes it, and restart the agent", host))
		}
	}
	if !hasRemoteSeed {
		return nil
	}
	return warnings
}

// listenAddr returns host:port, with the last known address in place of a name that does not resolve. Like the
// listeners, it prefers IPv4.
func (h *hostNames) listenAddr(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	ips := h.standIns[host]
	if len(ips) == 0 {
		return addr
	}
	first := max(0, slices.IndexFunc(ips, func(ip string) bool { return !strings.Contains(ip, ":") }))
	return net.JoinHostPort(ips[first], port)
}

// seeds returns the given seeds, followed by the last known addresses of those that do not resolve.
func (h *hostNames) seeds(given []string) []string {
	all := slices.Clone(given)
	for _, seed := range given {
		host, port, _ := net.SplitHostPort(seed)
		for _, ip := range h.standIns[host] {
			all = append(all, net.JoinHostPort(ip, port))
		}
	}
	return all
}

// watch keeps the file current until ctx is canceled. It calls report after each round.
func (h *hostNames) watch(ctx context.Context, report func(...problem.Problem)) {
	for len(h.own) > 0 {
		found, failed := h.lookUpAll(ctx, maps.Keys(h.own), resolveTimeout)
		if ctx.Err() != nil {
			return
		}
		warnings := h.diagnoseLoopback(found)
		pause := lookupInterval
		if hosts := slices.Sorted(maps.Keys(failed)); len(hosts) > 0 {
			warnings = append(warnings, problem.DNSFailing.New("host names do not resolve: %s (%v). Check DNS; a node that "+
				"gets a new address meanwhile may be unreachable", strings.Join(hosts, ", "), failed[hosts[0]]))
			pause = lookupRetryInterval
		}
		for host := range failed {
			if last := h.known[host]; last != nil {
				found[host] = last
			}
		}
		h.remember(found)
		report(warnings...)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// remember replaces the file if addrs differs from it. After a failure, as on a full disk, the next call tries again.
func (h *hostNames) remember(addrs map[string][]string) {
	if h.path == "" || maps.EqualFunc(addrs, h.known, slices.Equal) {
		return
	}
	write := func(w io.Writer) error { return json.NewEncoder(w).Encode(addrs) }
	if err := atomicfile.Save(h.path, true, write, func(string) error { return nil }); err == nil {
		h.known = addrs
	}
}
