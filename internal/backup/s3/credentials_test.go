package s3

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

func withoutKeys(t *testing.T, test func(*testing.T, *server)) {
	withServer(t, func(t *testing.T, s *server) {
		setenv(t, "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY=")
		test(t, s)
	})
}

func keysNamed(id string) string {
	return "aws_access_key_id = " + id + "\naws_secret_access_key = secret\n"
}

// signer returns the access key with which a store signs its next request.
func (s *server) signer(store backup.Store) string {
	s.t.Helper()
	_, err := store.List(s.t.Context(), "")
	require.NoError(s.t, err)
	sent := s.sent("list")
	return sent[len(sent)-1].accessKey()
}

// issueRole answers as STS and as a container's agent do. The key names the caller and the minute of issue.
func issueRole(x *exchange) {
	form, _ := url.ParseQuery(string(x.body)) // a container's request has none
	expiration := time.Now().Add(time.Hour).Format(time.RFC3339)
	if form.Get("Action") == "" {
		fmt.Fprintf(x.ResponseWriter, `{"AccessKeyId":"container-%d","SecretAccessKey":"s","Expiration":%q}`,
			time.Now().Minute(), expiration)
		return
	}
	fmt.Fprintf(x.ResponseWriter, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
		<%[1]sResult><Credentials>
		<AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>%s</Expiration>
		</Credentials></%[1]sResult></%[1]sResponse>`,
		form.Get("Action"), form.Get("RoleArn")+"-for-"+x.accessKey()+form.Get("WebIdentityToken"), expiration)
}

func TestOrderOfSources(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		s.on("role", -1, issueRole)
		writeHome(t, ".aws/credentials", "[default]\n"+keysNamed("credentials"))
		writeHome(t, ".aws/config", "[default]\n"+keysNamed("config"))
		t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", writeHome(t, "token", "token"))
		setenv(t, "AWS_ROLE_ARN=web AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1/role")
		require.Equal(t, "environment", s.signer(s.open()))
		setenv(t, "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY=")
		require.Equal(t, "credentials", s.signer(s.open()))
		writeHome(t, ".aws/credentials", "")
		require.Equal(t, "config", s.signer(s.open()))
		writeHome(t, ".aws/config", "")
		require.Equal(t, "web-for-token", s.signer(s.open()))
		setenv(t, "AWS_WEB_IDENTITY_TOKEN_FILE=")
		require.Equal(t, "container-0", s.signer(s.open()))
	})
}

func TestProfiles(t *testing.T) {
	withoutKeys(t, func(t *testing.T, s *server) {
		s.on("role", -1, issueRole)
		setenv(t, "AWS_PROFILE=p AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1/role")
		token := writeHome(t, "token", "token\n")
		base := "\n[profile base]\n" + keysNamed("base")
		for want, text := range map[string]string{
			"windows":    "\ufeff" + strings.ReplaceAll("[profile p]\n"+keysNamed("windows"), "\n", "\r\n"),
			"upper":      "[ profile  p ] # why\nAWS_ACCESS_KEY_ID=upper ; why\nAWS_SECRET_ACCESS_KEY='secret'",
			"a#b;c":      "[profile \"p\"]\n" + keysNamed("a#b;c"),
			"r-for-base": "[profile p]\nrole_arn = r\nsource_profile = base" + base,
			"r-for-own":  "[profile p]\nrole_arn = r\nsource_profile = p\n" + keysNamed("own"),
			"r-for-q-for-base": "[profile p]\nrole_arn = r\nsource_profile = q\n" +
				"[profile q]\nrole_arn = q\nsource_profile = base" + base,
			"r-for-token":       "[profile p]\nrole_arn = r\nweb_identity_token_file = " + token,
			"r-for-container-0": "[profile p]\nrole_arn = r\ncredential_source = EcsContainer",
		} {
			writeHome(t, ".aws/config", text)
			require.Equal(t, want, s.signer(s.open()))
		}
	})
}

func TestRotatedKeys(t *testing.T) {
	withoutKeys(t, func(t *testing.T, s *server) {
		writeHome(t, ".aws/credentials", "[default]\n"+keysNamed("old"))
		store := s.open()
		require.Equal(t, "old", s.signer(store))
		writeHome(t, ".aws/credentials", "[default]\n"+keysNamed("new"))
		s.on("list", 1, refusal(403, "InvalidAccessKeyId"))
		require.Equal(t, "new", s.signer(store))
	})
}

func TestRenewal(t *testing.T) {
	withoutKeys(t, func(t *testing.T, s *server) {
		setenv(t, "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1/role")
		s.on("role", -1, issueRole)
		store := s.open()
		require.Equal(t, "container-0", s.signer(store))
		wait(40 * time.Minute)
		require.Equal(t, "container-0", s.signer(store))
		wait(10 * time.Minute)
		require.Equal(t, "container-50", s.signer(store))

		// An outage of the source matters only once the credentials have expired.
		s.on("role", -1, refusal(500, "InternalError"))
		wait(55 * time.Minute)
		require.Equal(t, "container-50", s.signer(store))
		wait(10 * time.Minute)
		require.ErrorContains(t, store.Probe(t.Context()), "failed to get credentials (the container's role)")
	})
}

func TestCredentialProcess(t *testing.T) {
	withoutKeys(t, func(t *testing.T, s *server) {
		const script = "#!/bin/sh\nIFS=+\n" +
			"printf '{\"Version\":1,\"AccessKeyId\":\"key:%s\",\"SecretAccessKey\":\"s\"}' \"$*\"\n"
		plain, spaced := writeHome(t, "keys", script), writeHome(t, "my tools/keys", script)
		t.Setenv("PATH", "") // there is no shell to be found
		for command, want := range map[string]string{
			plain:                           "key:",
			`"` + spaced + `"`:              "key:",
			`"` + spaced + `" a "b c"`:      "key:a+b c",
			`"` + plain + ` a b"`:           "key:a+b",
			plain + ` 'a ; b' c\ d "" #why`: "key:a ; b+c d+",
			plain + ` --x="$HOME" a#b`:      "key:--x=$HOME+a#b",
		} {
			writeHome(t, ".aws/config", "[default]\ncredential_process = "+command)
			require.Equal(t, want, s.signer(s.open()), command)
		}
		for script, want := range map[string]string{
			`echo '{"SecretAccessKey":"hush"} x'`:       "invalid output",
			`echo '{"Version":1}'`:                      "is missing",
			`echo '{"Expiration":"hush"}'`:              "invalid Expiration",
			"echo hush; echo sign in first >&2; exit 3": "exit status 3: sign in first",
		} {
			program := writeHome(t, "keys", "#!/bin/sh\n"+script)
			writeHome(t, ".aws/config", "[default]\ncredential_process = "+program+" hush")
			err := s.open().Probe(t.Context())
			require.ErrorContains(t, err, "failed to get credentials (credential_process of [default] in ")
			require.ErrorContains(t, err, want)
			require.NotContains(t, err.Error(), "hush")
		}
	})
}
