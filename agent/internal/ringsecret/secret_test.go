package ringsecret

import (
	"crypto/ed25519"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	one   = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	other = "AQECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
)

func mustParse(t *testing.T, text string) *Secret {
	t.Helper()
	s, err := Parse(text)
	require.NoError(t, err)
	return s
}

// handshake returns the errors of both ends.
func handshake(t *testing.T, dialer, listener *tls.Config) error {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	out, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer out.Close()
	in, err := l.Accept()
	require.NoError(t, err)
	defer in.Close()
	accepted := make(chan error)
	go func() { accepted <- tls.Server(in, listener).Handshake() }()
	return errors.Join(tls.Client(out, dialer).Handshake(), <-accepted)
}

// Nodes of different releases must derive the same values. These come from another implementation of HKDF.
func TestDerivationIsFixed(t *testing.T) {
	s := mustParse(t, one)
	require.Equal(t, "cdf9c51d198abab768286545e0f72e4bf8e2ec32d3bd33645baa3846c4c70c41", hex.EncodeToString(s.GossipKey))
	require.Equal(t, "b9ece6a7f9f89ab1e2d54580b86c6231.secret.chord.internal", s.Name)
	seed, err := hex.DecodeString("a99d176a6aef09635131e6bb482fef07ea25f00c9c6a9509c5f9718f2d524af4")
	require.NoError(t, err)
	require.Equal(t, ed25519.NewKeyFromSeed(seed).Public(), s.authority.PublicKey)
	require.Equal(t, "CN=chord-plugin secret", s.authority.Subject.String())
}

func TestOnlyGeneratedSecretsAreAccepted(t *testing.T) {
	for _, text := range []string{
		"", "hunter2", "AAECAwQFBgcICQoLDA0ODw==", strings.Repeat("changeme", 4), strings.Repeat("password", 8), one[:43], one + one,
	} {
		_, err := Parse(text)
		require.ErrorIs(t, err, ErrMalformed, text)
	}
	for _, guessable := range []string{
		strings.Repeat("\x00", 32), strings.Repeat("\xde\xad\xbe\xef", 8), "0123456789abcdefghijklmnopqrstuv", "The quick brown fox jumps over!\n",
	} {
		_, err := Parse(base64.StdEncoding.EncodeToString([]byte(guessable)))
		require.ErrorIs(t, err, ErrNotRandom, guessable)
	}
}

func TestClocksDoNotMatter(t *testing.T) {
	dialer, listener := mustParse(t, one).TLS(), mustParse(t, one).TLS()
	dialer.Time = func() time.Time { return time.Unix(0, 0) }
	listener.Time = func() time.Time { return time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC) }
	require.NoError(t, handshake(t, dialer, listener))
	require.NoError(t, handshake(t, listener, dialer))
}

// Each end checks the other, even if that one would accept it and uses the right name.
func TestBothEndsNeedTheSecret(t *testing.T) {
	node := mustParse(t, one).TLS()
	stranger := mustParse(t, one).TLS()
	stranger.Certificates = mustParse(t, other).TLS().Certificates
	require.ErrorContains(t, handshake(t, stranger, node), "unknown authority")
	require.ErrorContains(t, handshake(t, node, stranger), "failed to verify certificate")
	stranger.Certificates = nil
	require.ErrorContains(t, handshake(t, stranger, node), "didn't provide a certificate")
}
