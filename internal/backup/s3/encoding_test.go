package s3

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/pki"
	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

func TestSavedProfile(t *testing.T) {
	withoutKeys(t, func(t *testing.T, s *server) {
		s.on("role", -1, issueRole)
		for name, token := range savedtext.Forms("token\n") {
			config := "[default]\nrole_arn = r\nweb_identity_token_file = " + writeHome(t, "token", token) + "\n"
			writeHome(t, ".aws/config", savedtext.Forms(config)[name])
			require.Equal(t, "r-for-token", s.signer(s.open()), name)
		}
	})
}

func TestSavedProcessOutput(t *testing.T) {
	for name, saved := range savedtext.Forms(`{"Version": 1, "AccessKeyId": "id", "SecretAccessKey": "s"}` + "\n") {
		value, err := parseProcessOutput([]byte(saved))
		require.NoError(t, err, name)
		require.Equal(t, "id", value.AccessKeyID, name)
	}
}

func TestSavedCABundle(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	authority, err := pki.NewAuthority()
	require.NoError(t, err)
	ca, _, err := authority.PEM()
	require.NoError(t, err)
	for name, saved := range savedtext.Forms(string(ca)) {
		_, err := newTransport(network{}, writeHome(t, "ca.pem", saved))
		require.NoError(t, err, name)
	}
}
