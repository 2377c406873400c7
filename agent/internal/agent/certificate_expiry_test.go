package agent

import (
	"crypto/x509"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const day = 24 * time.Hour

func TestStatusAnnouncesEveryExpiry(t *testing.T) {
	for _, first := range []string{"tls_cert", "tls_ca", "http_tls_cert", "http_tls_ca"} {
		synctest.Test(t, func(t *testing.T) {
			lasts := map[string]time.Duration{"tls_cert": year, "tls_ca": year, "http_tls_cert": year, "http_tls_ca": year}
			lasts[first] = 100 * day
			settings := map[string]string{}
			for _, prefix := range []string{"tls", "http_tls"} {
				ca, err := pki.NewAuthorityFor(time.Now().Add(lasts[prefix+"_ca"]))
				require.NoError(t, err)
				i := &issuer{ca, t.TempDir()}
				require.NoError(t, i.WriteAuthority(i.dir))
				i.issue(t, 7, lasts[prefix+"_cert"], nil)
				for _, file := range []string{"ca", "cert", "key"} {
					settings[prefix+"_"+file] = i.dir + "/" + file + ".pem"
				}
			}
			c := mustLoad(t, Standalone, settings)
			n := &Node{audit: &audit{}, certificates: []*certificate{c.certificate, c.httpCertificate}}
			expect := func(after time.Duration, pattern string) {
				<-time.After(after)
				status := ringadmin.Status{State: "serving"}
				n.addProblems(&status)
				require.Regexp(t, pattern, fmt.Sprint(status.Problems, status.Warnings))
				require.True(t, status.Ready())
			}
			expect(85*day, `^<nil> <nil>$`)
			expect(2*day, `^<nil> &\[`+first+`: .* expires at`)
			expect(7*day, `^&\[`+first+`: .* expires at .* <nil>$`)
			expect(7*day, `^&\[`+first+`: .* expired at .* <nil>$`)
		})
	}
}

func TestReplacedCAOfCallersIsNoProblem(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	old, err := pki.NewAuthorityFor(time.Now().Add(100 * day))
	require.NoError(t, err)
	oldPEM, _, err := old.PEM()
	require.NoError(t, err)
	i.writeFile(t, "ca.pem", oldPEM, i.readFile(t, "ca.pem"))
	loaded := mustLoad(t, Standalone, map[string]string{
		"http_tls_ca": i.dir + "/ca.pem", "http_tls_cert": i.dir + "/cert.pem", "http_tls_key": i.dir + "/key.pem",
	}).httpCertificate.current.Load()
	for after, want := range map[time.Duration]int{99 * day: 1, 101 * day: 0} {
		all := loaded.diagnose(time.Now().Add(after))
		require.Empty(t, problem.Messages(all, ringadmin.SeverityProblem))
		require.Len(t, all, want)
	}
}

func TestNodeStartsWithAnExpiredHTTPCertificate(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, -time.Minute, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(-time.Hour) })
	n := openEmbedded(t, map[string]string{
		"metrics_addr": "127.0.0.1:0", "http_tls_cert": i.dir + "/cert.pem", "http_tls_key": i.dir + "/key.pem",
	})
	awaitNotice(t, n, "expired at", true)
	i.issue(t, 8, year, nil)
	require.Eventually(t, func() bool {
		n.certificates[0].requestReload()
		return n.Health().Problems == nil
	}, time.Minute, 10*time.Millisecond)
}

func TestRevocationTakesEffectBesideAnExpiredCertificate(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, day, nil)
	c := mustLoad(t, Standalone, i.settings(
		"http_tls_ca", i.dir+"/ca.pem", "http_tls_cert", i.dir+"/cert.pem", "http_tls_key", i.dir+"/key.pem",
	))
	list, err := i.Revoke(i.signPair(t, pki.Request{}).Leaf)
	require.NoError(t, err)
	i.writeFile(t, "ca.pem", i.readFile(t, "ca.pem"), list)
	later := time.Now().Add(2 * day)
	for _, own := range []*certificate{c.certificate, c.httpCertificate} {
		_, err = own.reload(later)
		require.NoError(t, err)
		require.Equal(t, i.readFile(t, "ca.pem"), own.current.Load().caPEM)
	}

	i.issue(t, 8, day, nil)
	_, err = c.httpCertificate.reload(later)
	require.ErrorContains(t, err, "expired at", "another expired certificate is no renewal")
}
