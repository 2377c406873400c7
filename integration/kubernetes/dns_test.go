//go:build kubernetes

package kubernetes

import (
	"net"
	"net/netip"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/dns/dnsmessage"
)

var serviceName = regexp.MustCompile(`^(?:([^.]+)\.)?([^.]+)\.([^.]+)\.svc\.cluster\.local\.$`)

// endpoints returns the published addresses of a Service, or only that of one pod.
func endpoints(namespace, service, pod string) (all []netip.Addr, err error) {
	var list struct {
		Items []struct {
			Endpoints []struct {
				Addresses  []netip.Addr
				Hostname   string
				Conditions struct{ Ready bool }
			}
		}
	}
	err = call("GET", "/apis/discovery.k8s.io/v1/namespaces/"+namespace+"/endpointslices?labelSelector=kubernetes.io/service-name="+service, nil, &list)
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			if e.Conditions.Ready && (pod == "" || pod == e.Hostname) {
				all = append(all, e.Addresses...)
			}
		}
	}
	return all, err
}

// dnsCacheTime is how long a cluster's DNS may keep an answer, according to the documentation of StatefulSets.
const dnsCacheTime = 30 * time.Second

// cachedNamespaces holds the namespaces whose answers are cached, and dnsCache a cachedAnswer by name. The cache
// would only slow the other tests down.
var cachedNamespaces, dnsCache sync.Map

type cachedAnswer struct {
	addrs   []netip.Addr
	expires time.Time
}

// cachedEndpoints is endpoints behind the cache, which also keeps the lack of an address.
func cachedEndpoints(namespace, service, pod string) ([]netip.Addr, error) {
	name := [3]string{namespace, service, pod}
	_, caches := cachedNamespaces.Load(namespace)
	if old, ok := dnsCache.Load(name); caches && ok && time.Now().Before(old.(cachedAnswer).expires) {
		return old.(cachedAnswer).addrs, nil
	}
	addrs, err := endpoints(namespace, service, pod)
	if err == nil {
		dnsCache.Store(name, cachedAnswer{addrs, time.Now().Add(dnsCacheTime)})
	}
	return addrs, err
}

// serveDNS resolves the names of Services and their pods until the test ends.
func serveDNS(t *testing.T) {
	conn, err := net.ListenPacket("udp", controlIP+":53")
	require.NoError(t, err)
	var wg sync.WaitGroup
	t.Cleanup(func() { conn.Close(); wg.Wait() })
	wg.Go(func() {
		for buf := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			var query dnsmessage.Message
			if query.Unpack(buf[:n]) == nil && len(query.Questions) == 1 {
				wg.Go(func() {
					if packet, err := answer(query).Pack(); err == nil {
						conn.WriteTo(packet, from)
					}
				})
			}
		}
	})
}

func answer(m dnsmessage.Message) *dnsmessage.Message {
	m.Response, m.Authoritative = true, true
	q := m.Questions[0]
	name := serviceName.FindStringSubmatch(q.Name.String())
	if name == nil || q.Type != dnsmessage.TypeA {
		return &m
	}
	addrs, err := cachedEndpoints(name[3], name[2], name[1])
	if err != nil {
		m.RCode = dnsmessage.RCodeServerFailure
	}
	for _, addr := range addrs {
		m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: addr.As4()}})
	}
	return &m
}
