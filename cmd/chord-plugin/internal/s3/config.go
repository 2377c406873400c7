package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-ini/ini"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	defaultEndpoint = "https://s3.amazonaws.com"
	// maxAttempts is how often a request is sent before it fails.
	maxAttempts = 5
	// stallTimeout ends a transfer that makes no progress.
	stallTimeout = 2 * time.Minute
	// roleTimeout bounds a request for a role's credentials.
	roleTimeout = 5 * time.Second
)

// env returns a variable without the line break that a secret often ends in.
func env(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// profile is the selected profile in one of the two shared files. It is empty if the file lacks it.
type profile struct {
	file, section string
	values        map[string]string
}

// readProfile reads a section of the file that a variable names, or else of ~/.aws/base.
func readProfile(variable, base, section string) (profile, error) {
	p := profile{file: env(variable), section: section}
	if p.file == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return p, nil
		}
		p.file = filepath.Join(home, ".aws", base)
	}
	text, err := os.ReadFile(p.file)
	if errors.Is(err, fs.ErrNotExist) || err != nil && env(variable) == "" { // a service may be locked out of its home
		return p, nil
	} else if err != nil {
		return p, fmt.Errorf("%s: %w", variable, err)
	}
	f, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, text)
	if err != nil { // it quotes the line, which may hold a secret
		return p, fmt.Errorf("%s is malformed; expected lines of [PROFILE] and NAME = VALUE, in UTF-8", p.file)
	}
	p.values = f.Section(section).KeysHash()
	return p, nil
}

// newClient configures a client from the AWS_* variables and the shared files. origin names its credentials.
func newClient() (client *minio.Core, origin string, err error) {
	name := cmp.Or(env("AWS_PROFILE"), "default")
	keys, keysErr := readProfile("AWS_SHARED_CREDENTIALS_FILE", "credentials", name)
	if name != "default" {
		name = "profile " + name
	}
	config, err := readProfile("AWS_CONFIG_FILE", "config", name)
	if err = cmp.Or(keysErr, err); err != nil {
		return nil, "", err
	}
	given := cmp.Or(env("AWS_ENDPOINT_URL_S3"), env("AWS_ENDPOINT_URL"), config.values["endpoint_url"])
	if given == "" && config.values["services"] != "" {
		return nil, "", fmt.Errorf("%s: a services section is not supported; set AWS_ENDPOINT_URL", config.file)
	}
	endpoint, err := url.Parse(cmp.Or(given, defaultEndpoint))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" || endpoint.User != nil || endpoint.RequestURI() != "/" {
		return nil, "", fmt.Errorf("invalid endpoint %q; set AWS_ENDPOINT_URL to https://HOST[:PORT], without a bucket or credentials", given)
	}
	transport, err := newTransport(cmp.Or(env("AWS_CA_BUNDLE"), config.values["ca_bundle"]))
	if err != nil {
		return nil, "", err
	}
	region := cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION"), config.values["region"])
	provider, origin, err := findCredentials(transport, region, keys, config)
	if err != nil {
		return nil, "", err
	}
	client, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.New(provider), Secure: endpoint.Scheme == "https", Region: region, Transport: transport, MaxRetries: maxAttempts,
	})
	return client, origin, err
}

// findCredentials returns the first source of credentials that is configured. The library's own chain would
// hide a source's error, fall back to anonymous requests, and ignore AWS_EC2_METADATA_DISABLED.
func findCredentials(transport *http.Transport, region string, keys, config profile) (_ credentials.Provider, origin string, _ error) {
	if id, secret := env("AWS_ACCESS_KEY_ID"), env("AWS_SECRET_ACCESS_KEY"); id != "" && secret != "" {
		value := credentials.Value{AccessKeyID: id, SecretAccessKey: secret, SessionToken: env("AWS_SESSION_TOKEN"), SignerType: credentials.SignatureV4}
		return &credentials.Static{Value: value}, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", nil
	} else if id != "" || secret != "" {
		return nil, "", errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both")
	}
	for _, p := range []profile{keys, config} {
		origin = fmt.Sprintf("[%s] in %s", p.section, p.file)
		switch {
		case p.values["role_arn"] != "" || p.values["sso_account_id"] != "":
			return nil, "", fmt.Errorf("%s uses role_arn or SSO, which is not supported; use credential_process, or aws configure export-credentials", origin)
		case p.values["aws_access_key_id"] != "" && p.values["aws_secret_access_key"] != "" || p.values["credential_process"] != "":
			return &credentials.FileAWSCredentials{Filename: p.file, Profile: p.section}, origin, nil
		}
		for name := range p.values {
			if strings.Contains(strings.ToLower(name), "access_key") {
				return nil, "", fmt.Errorf("%s is incomplete; set aws_access_key_id and aws_secret_access_key, in lowercase", origin)
			}
		}
	}
	transport = transport.Clone()
	role := &credentials.IAM{Client: &http.Client{Transport: transport, Timeout: roleTimeout}, Region: region}
	switch {
	case env("AWS_PROFILE") != "" && len(config.values) == 0:
		return nil, "", fmt.Errorf("AWS_PROFILE: %q has no credentials for the profile %q", keys.file, keys.section)
	case env("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		role.Endpoint = cmp.Or(env("AWS_ENDPOINT_URL_STS"), env("AWS_ENDPOINT_URL"))
		return role, "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN", nil
	case env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" || env("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		origin = "the container's role"
	case strings.EqualFold(env("AWS_EC2_METADATA_DISABLED"), "true"):
		return nil, "", fmt.Errorf("no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put them in %s", cmp.Or(keys.file, "~/.aws/credentials"))
	default:
		role.Endpoint, origin = env("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "the EC2 instance's role, because AWS_ACCESS_KEY_ID is not set"
	}
	transport.Proxy = nil // these services are local to the machine
	return role, origin, nil
}

// newTransport returns a transport that trusts the CAs in a file, or the system's if caFile is empty.
func newTransport(caFile string) (*http.Transport, error) {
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
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no PEM certificate", caFile)
		}
	}
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return stallConn{conn}, nil
	}
	return transport, nil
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
