package s3

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddress(t *testing.T) {
	const amazon = "AWS_ENDPOINT_URL= AWS_REGION=eu-west-1 "
	for _, tc := range []struct{ variables, config, machine, want string }{
		{want: "store.test:80"},
		{variables: "AWS_ENDPOINT_URL_S3=https://first.test:9000/", want: "first.test:9000"},
		{variables: "AWS_S3_ADDRESSING_STYLE=virtual", want: "backups.store.test:80"},
		{config: "s3 =\n  addressing_style = virtual # why\n", want: "backups.store.test:80"},
		{variables: "AWS_S3_ADDRESSING_STYLE=path", config: "s3 =\n  addressing_style = virtual\n",
			want: "store.test:80"},
		{variables: "AWS_S3_ADDRESSING_STYLE=virtual AWS_ENDPOINT_URL=http://127.0.0.1:9000", want: "127.0.0.1:9000"},
		{variables: "AWS_ENDPOINT_URL=", config: `endpoint_url = "http://profile.test" ; why`, want: "profile.test:80"},
		{
			variables: "AWS_ENDPOINT_URL=", want: "service.test:80",
			config: "endpoint_url = http://profile.test\nservices = x\n" +
				"[services x]\ns3 =\n  endpoint_url = http://service.test\n",
		},
		{variables: "AWS_ENDPOINT_URL=https://storage.googleapis.com", want: "backups.storage.googleapis.com:443"},
		{variables: amazon, machine: "10.0.0.1 2001:db8::1", want: "backups.s3.eu-west-1.amazonaws.com:443"},
		{variables: amazon, machine: "127.0.0.1 169.254.0.2 2001:db8::1",
			want: "backups.s3.dualstack.eu-west-1.amazonaws.com:443"},
		{variables: amazon + "AWS_USE_DUALSTACK_ENDPOINT=true",
			want: "backups.s3.dualstack.eu-west-1.amazonaws.com:443"},
		{variables: amazon, config: "use_dualstack_endpoint = true",
			want: "backups.s3.dualstack.eu-west-1.amazonaws.com:443"},
		{variables: amazon + "AWS_S3_ADDRESSING_STYLE=path", want: "s3.eu-west-1.amazonaws.com:443"},
		{
			variables: amazon + "AWS_ENDPOINT_URL=https://s3.eu-west-1.amazonaws.com",
			want:      "backups.s3.eu-west-1.amazonaws.com:443",
		},
		{
			variables: amazon + "AWS_ENDPOINT_URL=https://s3.dualstack.eu-west-1.amazonaws.com",
			want:      "backups.s3.dualstack.eu-west-1.amazonaws.com:443",
		},
		{
			variables: amazon + "AWS_ENDPOINT_URL=https://bucket.vpce-1a.s3.eu-west-1.vpce.amazonaws.com",
			want:      "backups.bucket.vpce-1a.s3.eu-west-1.vpce.amazonaws.com:443",
		},
	} {
		withServer(t, func(t *testing.T, s *server) {
			setenv(t, tc.variables)
			writeHome(t, ".aws/config", "[default]\n"+tc.config)
			for address := range strings.FieldsSeq(tc.machine) {
				s.addresses = append(s.addresses, &net.IPNet{IP: net.ParseIP(address)})
			}
			s.dialError = errors.New("only the address matters")
			require.ErrorIs(t, s.open().Probe(t.Context()), s.dialError)
			require.Equal(t, tc.want, s.dialed[0], tc)
		})
	}
}

func TestVirtualHost(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		setenv(t, "AWS_S3_ADDRESSING_STYLE=virtual")
		require.NoError(t, put(t.Context(), s.open(), false))
		for _, x := range s.requests {
			require.Equal(t, "backups.store.test/ring/f", x.Host+x.URL.Path)
		}
	})
}

func TestRegionIsLearned(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		setenv(t, "AWS_REGION=")
		s.on("locate", -1, refusal(403, "AccessDenied"))
		s.on("get", 1, func(x *exchange) {
			x.ResponseWriter.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
			refuse(x.ResponseWriter, 400, "AuthorizationHeaderMalformed")
		})
		require.NoError(t, put(t.Context(), s.open(), false))
		require.Contains(t, s.sent("put")[0].Request.Header.Get("Authorization"), "/eu-west-1/")
	})
}

func TestEncryption(t *testing.T) {
	for variables, want := range map[string]string{
		"":                                  "/",
		"AWS_SERVER_SIDE_ENCRYPTION=AES256": "AES256/",
		"AWS_SSE_KMS_KEY_ID=key":            "aws:kms/key",
		"AWS_SSE_KMS_KEY_ID=key AWS_SERVER_SIDE_ENCRYPTION=aws:kms:dsse": "aws:kms:dsse/key",
	} {
		withServer(t, func(t *testing.T, s *server) {
			setenv(t, variables)
			require.NoError(t, s.open().Probe(t.Context()))
			require.NoError(t, put(t.Context(), s.open(), false))
			require.NoError(t, put(t.Context(), s.openMultipart(), true))
			for _, x := range s.requests {
				const name = "X-Amz-Server-Side-Encryption"
				got := x.Request.Header.Get(name) + "/" + x.Request.Header.Get(name+"-Aws-Kms-Key-Id")
				if x.op == "start" || x.op == "put" {
					require.Equal(t, want, got)
				} else {
					require.Equal(t, "/", got, "S3 rejects these headers in other requests")
				}
			}
		})
	}
}

func TestInvalidSettings(t *testing.T) {
	const noKeys = "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= "
	for _, tc := range []struct{ variables, config, want string }{
		{"AWS_S3_ADDRESSING_STYLE=dns", "", "auto, path or virtual"},
		{"AWS_USE_DUALSTACK_ENDPOINT=yes", "", "true or false"},
		{"AWS_SERVER_SIDE_ENCRYPTION=kms", "", "expected AES256"},
		{"AWS_SERVER_SIDE_ENCRYPTION=AES256 AWS_SSE_KMS_KEY_ID=key", "", "has no effect"},
		{"AWS_ENDPOINT_URL=", "services = x", "refers to [services x]"},
		{"", "what", "is malformed"},
		{noKeys, "", "no credentials"},
		{noKeys, "aws_access_key_id = half", "is incomplete"},
		{noKeys, `credential_process = "keys`, "unclosed quote"},
		{noKeys, "sso_account_id = 1", "export-credentials --profile default"},
		{noKeys, "role_arn = r", "no source_profile"},
		{noKeys, "role_arn = r\nsource_profile = none", `"none" has no credentials`},
		{noKeys, "role_arn = r\nsource_profile = default", "its own source_profile"},
		{noKeys, "role_arn = r\nsource_profile = x\nmfa_serial = 1", "mfa_serial"},
		{noKeys, "role_arn = r\ncredential_source = Ec2InstanceMetadata", "is not available"},
	} {
		withServer(t, func(t *testing.T, s *server) {
			setenv(t, tc.variables)
			writeHome(t, ".aws/config", "[default]\n"+tc.config)
			_, err := s.tryOpen()
			require.ErrorContains(t, err, tc.want)
			require.Empty(t, s.dialed)
		})
	}
}

func TestErrorsHidePasswords(t *testing.T) {
	const noKeys = "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= "
	for _, setting := range []string{
		"AWS_ENDPOINT_URL=http://%s", "AWS_ENDPOINT_URL=%s", "AWS_ENDPOINT_URL=http:/%s",
		"HTTP_PROXY=http://%s", "HTTP_PROXY=%s", "AWS_ENDPOINT_URL=https://store.test HTTPS_PROXY=http://%s",
		noKeys + "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://%s",
		noKeys + "AWS_WEB_IDENTITY_TOKEN_FILE=/dev/null AWS_ENDPOINT_URL_STS=http://%s",
	} {
		for _, password := range []string{"4711tail", "4711/tail", "x4711/tail", "4711?tail",
			"4711#tail", "4711@/tail", "4711%tail"} {
			withServer(t, func(t *testing.T, s *server) {
				setenv(t, fmt.Sprintf(setting, "user:"+password+"@127.0.0.1:3128"))
				s.dialError = errors.New("no route")
				store, err := s.tryOpen()
				if err == nil {
					err = store.Probe(t.Context())
				}
				require.Error(t, err)
				require.NotRegexp(t, "4711|tail", fmt.Sprint(err, s.dialed), setting)
			})
		}
	}
}

func TestProxyIsBlamed(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		setenv(t, "AWS_ENDPOINT_URL=https://store.test HTTPS_PROXY=http://user:word@proxy.test")
		s.on("connect", -1, func(x *exchange) { x.WriteHeader(407) })
		require.ErrorContains(t, s.open().Probe(t.Context()), "the proxy proxy.test answered 407")
		s.dialError = errors.New("no route")
		require.ErrorContains(t, s.open().Probe(t.Context()), "the proxy failed")
	})
}
