package s3

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/net/http/httpproxy"

	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

const (
	dialTimeout = 30 * time.Second
	// stallTimeout ends a transfer that makes no progress. An agent waits three minutes for the reader of a
	// snapshot, which has to cover a stall and the retries after it.
	stallTimeout = time.Minute
)

// network is the machine's network. Tests replace it.
type network struct {
	dial      func(ctx context.Context, network, addr string) (net.Conn, error)
	addresses func() ([]net.Addr, error)
}

func systemNetwork() network {
	return network{dial: (&net.Dialer{Timeout: dialTimeout}).DialContext, addresses: net.InterfaceAddrs}
}

// onlyIPv6 reports whether all of the machine's routable addresses are IPv6 addresses.
func (n network) onlyIPv6() bool {
	addresses, _ := n.addresses() // without them, assume IPv4
	found := false
	for _, address := range addresses {
		subnet, ok := address.(*net.IPNet)
		if !ok || !subnet.IP.IsGlobalUnicast() {
			continue
		}
		if subnet.IP.To4() != nil {
			return false
		}
		found = true
	}
	return found
}

// errInvalidProxy does not quote the URL, because a part of its password would pass for the host.
var errInvalidProxy = errors.New(
	"the URL in HTTPS_PROXY or HTTP_PROXY is invalid; percent-encode its user and password")

// proxyRefusal is a proxy's refusal to connect to a server.
type proxyRefusal struct {
	host   string
	status int
}

func (e *proxyRefusal) Error() string {
	return fmt.Sprintf("the proxy %s answered %d %s", e.host, e.status, http.StatusText(e.status))
}

// newTransport returns a transport that trusts the CAs in a file, or the system's if caFile is empty.
func newTransport(n network, caFile string) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	if caFile != "" {
		text, err := os.ReadFile(caFile)
		if err != nil {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
		}
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(textfile.Decode(text)) {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no PEM certificate", caFile)
		}
	}
	proxyFor := httpproxy.FromEnvironment().ProxyFunc()
	transport.Proxy = func(r *http.Request) (*url.URL, error) {
		proxy, err := proxyFor(r.URL)
		if proxy != nil && hasStrayCredentials(proxy) {
			return nil, errInvalidProxy
		}
		return proxy, err
	}
	transport.OnProxyConnectResponse = func(_ context.Context, proxy *url.URL, _ *http.Request, r *http.Response) error {
		if r.StatusCode != http.StatusOK {
			return &proxyRefusal{host: proxy.Host, status: r.StatusCode}
		}
		return nil
	}
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := n.dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return stallConn{conn}, nil
	}
	return transport, nil
}

// hasStrayCredentials reports whether a slash or a similar character in a password has ended a URL's host.
func hasStrayCredentials(u *url.URL) bool {
	return strings.Contains(u.Path+u.RawQuery+u.Fragment, "@")
}

// stallConn fails after stallTimeout without traffic in either direction.
type stallConn struct{ net.Conn }

func (c stallConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // if the connection is closed, Read says so
	return c.Conn.Read(b)
}

func (c stallConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Write(b)
}
