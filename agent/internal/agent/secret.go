package agent

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/ringsecret"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// certificatesEntry stands for gossip_key and the mesh's TLS files in the setting secret. A change between those and a
// secret is thus an ordinary rotation.
const certificatesEntry = "certificates"

// secretList is the value of the setting secret. Package ringsecret has the trust model.
type secretList struct {
	secrets []*ringsecret.Secret
	// hasCertificates is set if the list contains certificatesEntry, and certificatesFirst if it begins with it.
	hasCertificates, certificatesFirst bool
	// labels tell the entries apart without revealing them.
	labels []string
}

// entrySeparator matches a comma or a line break.
var entrySeparator = regexp.MustCompile(`\s*[,\n]\s*`)

func secrets() kind {
	allowed := fmt.Sprintf("the output of chord-plugin keygen (%d random bytes in base64), or up to %d of them, separated by commas",
		ringsecret.Size, maxGossipKeys)
	return kind{List: true, secret: true, allowed: allowed, set: func(c *Config, v string) error {
		var list secretList
		for i, entry := range entrySeparator.Split(v, -1) {
			entry = strings.Trim(TrimSpace(entry), `"'`) // Docker keeps the quotes of an env file.
			if entry == "" && v != "" {
				return fmt.Errorf("entry %d is empty; supply it, or remove its comma", i+1)
			}
			if entry == certificatesEntry {
				list.hasCertificates, list.certificatesFirst = true, list.certificatesFirst || i == 0
				list.labels = append(list.labels, certificatesEntry)
				continue
			}
			secret, err := ringsecret.Parse(entry)
			if err != nil {
				return fmt.Errorf("entry %d: %w", i+1, err)
			}
			list.secrets, list.labels = append(list.secrets, secret), append(list.labels, "secret "+secret.Name[:6])
		}
		if len(list.secrets) == 0 || len(list.secrets) > maxGossipKeys {
			return errInvalidValue
		}
		c.secret = list
		return nil
	}}
}

// hasCertificates reports whether gossip_key and the TLS files secure the node's traffic.
func (c *Config) hasCertificates() bool { return c.given("gossip_key") && c.given("tls_ca") }

// isSecured reports whether a secret or certificates secure the node's traffic.
func (c *Config) isSecured() bool { return c.given("secret") || c.hasCertificates() }

// diagnoseRotation returns a warning if the node accepts more than one credential.
func (c *Config) diagnoseRotation() []problem.Problem {
	const unfinished = "so a rotation is unfinished, and the old one still works. Complete its rounds on all nodes"
	switch labels := c.secret.labels; {
	case len(labels) > 1:
		return []problem.Problem{problem.RotationUnfinished.New("the node presents %s and also accepts %s, %s",
			labels[0], strings.Join(labels[1:], " and "), unfinished)}
	case len(c.node.GossipKeys) > 1:
		return []problem.Problem{problem.RotationUnfinished.New("the node accepts %d gossip keys, %s", len(c.node.GossipKeys), unfinished)}
	}
	return nil
}

// checkSecret rejects a secret beside other credentials, unless its list says which of them the node presents. A guess
// could cut the node off from its ring.
func (c *Config) checkSecret() error {
	keys := []string{"gossip_key", "tls_ca", "tls_cert", "tls_key"}
	other := slices.IndexFunc(keys, c.given)
	switch {
	case !c.secret.hasCertificates && other >= 0:
		return fmt.Errorf("%s: replaces gossip_key, tls_ca, tls_cert and tls_key, but %s is set; remove those settings. To change a running "+
			`ring, restart all nodes with secret = "%[3]s,SECRET", then with "SECRET,%[3]s", and then without those settings; see access.md`,
			c.label("secret"), c.source(keys[other]), certificatesEntry)
	case c.secret.hasCertificates && !c.hasCertificates():
		return fmt.Errorf("%s: lists %s, which requires gossip_key, tls_ca, tls_cert and tls_key; set them, or remove that entry",
			c.label("secret"), certificatesEntry)
	}
	for _, key := range c.node.GossipKeys {
		if slices.ContainsFunc(c.secret.secrets, func(s *ringsecret.Secret) bool { return s.Is(key) }) {
			return fmt.Errorf("%s: is also in %s, so everyone who has had that key could read and write all data; "+
				"generate a new one with chord-plugin keygen", c.label("secret"), c.source("gossip_key"))
		}
	}
	return nil
}

// loadSecret makes gossip and the mesh use the secrets, beside the credentials that loadTLS has loaded.
func (c *Config) loadSecret() error {
	if !c.given("secret") {
		return nil
	}
	err := c.checkSecret()
	if err != nil {
		return err
	}
	list, fromFiles, trustedByFiles := c.secret, c.node.RenewTLS, c.node.Trusts
	c.node.GossipKeys = list.gossipKeys(c.node.GossipKeys)
	c.node.RenewTLS = func() *tls.Config { return list.meshTLS(fromFiles) }
	c.node.TLS = c.node.RenewTLS()
	if trustedByFiles != nil {
		c.node.Trusts = func(chains [][]*x509.Certificate) error {
			if slices.ContainsFunc(list.secrets, func(s *ringsecret.Secret) bool { return s.Verified(chains) }) {
				return nil
			}
			return trustedByFiles(chains)
		}
	}
	return nil
}

// gossipKeys returns the secrets' keys and those of gossip_key, beginning with the one that encrypts.
func (l secretList) gossipKeys(given [][]byte) [][]byte {
	var derived [][]byte
	for _, s := range l.secrets {
		derived = append(derived, s.GossipKey)
	}
	if l.certificatesFirst {
		return slices.Concat(given, derived)
	}
	return slices.Concat(derived, given)
}

// meshTLS returns a configuration that dials with the list's first entry, and answers with the entry that the peer
// dials with. fromFiles is nil without certificates.
func (l secretList) meshTLS(fromFiles func() *tls.Config) *tls.Config {
	config := l.secrets[0].TLS()
	if l.certificatesFirst && fromFiles != nil {
		config = fromFiles()
	}
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		for _, s := range l.secrets {
			if hello.ServerName == s.Name {
				return s.TLS(), nil
			}
		}
		if fromFiles == nil {
			return nil, errors.New("the peer has another secret, or uses certificates; set the same secret on all nodes")
		}
		return fromFiles(), nil
	}
	return config
}

// describe says how many secrets the list has, or returns "" if it has none.
func (l secretList) describe() string {
	if len(l.secrets) == 0 {
		return ""
	}
	return fmt.Sprintf("%d %s", len(l.secrets), hidden)
}
