package agent

import (
	"bytes"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
)

// revokeSeparately returns a new certificate, and a list that has only it, as version 0.4.0 appended them.
func revokeSeparately(t *testing.T, i *issuer) (*x509.Certificate, []byte) {
	cert := i.signPair(t, pki.Request{}).Leaf
	list, err := i.Revoke(cert)
	require.NoError(t, err)
	return cert, list
}

func TestRevokeMergesTheListsOfItsCA(t *testing.T) {
	i, other := newIssuer(t), newIssuer(t) // All such CAs have the same name.
	first, firstList := revokeSeparately(t, i)
	second, secondList := revokeSeparately(t, i)
	foreign, foreignList := revokeSeparately(t, other)
	third := i.signPair(t, pki.Request{}).Leaf
	ca, otherCA := i.readFile(t, "ca.pem"), other.readFile(t, "ca.pem")
	crlf := func(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")) }

	text := slices.Concat(ca, []byte("# a note\n"), firstList, otherCA, foreignList, crlf(secondList))
	for range 2 {
		var count int
		var err error
		text, count, err = Revoke(PEMFile{Text: text}, i.Authority, third)
		require.NoError(t, err)
		require.Equal(t, 3, count)
	}
	require.Len(t, crlBlock.FindAll(text, -1), 2, "one list for each CA")
	require.Contains(t, string(text), "# a note")
	all, err := pemText{text: text}.trust()
	require.NoError(t, err)
	for _, cert := range []*x509.Certificate{first, second, third, foreign} {
		require.True(t, all.revokes(cert))
	}
	callers, err := CertificatesOnly(PEMFile{Text: text})
	require.NoError(t, err)
	require.Equal(t, string(ca)+string(otherCA), string(callers))

	for lists, text := range map[int][]byte{1: ca, 2: slices.Concat(ca, otherCA)} {
		text, count, err := Revoke(PEMFile{Text: slices.Concat(text, []byte(opensslCRL))}, i.Authority, third)
		require.NoError(t, err)
		require.Equal(t, 2, count)
		require.Len(t, crlBlock.FindAll(text, -1), lists, "a list without a key ID stays if it may be another CA's")
	}
	_, _, err = Revoke(PEMFile{Text: slices.Concat(ca, firstList[:100])}, i.Authority, third)
	require.ErrorContains(t, err, "truncated")
}

func TestOutdatedFileTakesNoRevocationBack(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	ca := i.readFile(t, "ca.pem")
	first, firstList := revokeSeparately(t, i)
	second, secondList := revokeSeparately(t, i)
	c := mustLoad(t, Standalone, i.settings()).certificate
	load := func(lists ...[]byte) (_ *trust, problems string) {
		i.writeFile(t, "ca.pem", ca, slices.Concat(lists...))
		c.poll(time.Now())
		return c.current.Load().trust, messages(c.diagnose(time.Now()))
	}
	_, problems := load(firstList, []byte(opensslCRL))
	require.Empty(t, problems)

	for _, comment := range []string{"", "# changed again\n"} {
		all, problems := load(secondList, []byte(comment))
		require.Contains(t, problems, "lacks revocations that it had before (1,", "another tool's list may shrink")
		require.True(t, all.revokes(first))
		require.True(t, all.revokes(second))
	}
	_, problems = load(firstList, secondList)
	require.Empty(t, problems)
}
