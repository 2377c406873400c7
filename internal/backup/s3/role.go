package s3

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// roleTimeout bounds a request for a role's credentials.
const roleTimeout = 5 * time.Second

// roleSource returns a source that asks one of the library's providers.
func roleSource(origin string, provider credentials.Provider) source {
	fetch := func(context.Context) (credentials.Value, error) { return provider.RetrieveWithCredContext(nil) }
	return source{origin: origin, fetch: fetch}
}

func roleClient(transport *http.Transport) *http.Client {
	return &http.Client{Transport: transport, Timeout: roleTimeout}
}

// localClient returns a client for the services of this machine, which no proxy can reach.
func localClient(transport *http.Transport) *http.Client {
	direct := transport.Clone()
	direct.Proxy = nil
	return roleClient(direct)
}

// checkServiceURL rejects a URL that the library would quote, with its password, in an error. It may be empty.
func checkServiceURL(setting, value string) error {
	u, err := url.Parse(value)
	if value != "" && (err != nil || !isHTTP(u) || hasStrayCredentials(u)) {
		return fmt.Errorf("%s: invalid URL %q", setting, backup.RedactURL(value))
	}
	return nil
}

func hasContainerRole() bool {
	return env("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" || env("AWS_CONTAINER_CREDENTIALS_FULL_URI") != ""
}

func containerRole(transport *http.Transport) (source, error) {
	const variable = "AWS_CONTAINER_CREDENTIALS_FULL_URI"
	provider := &credentials.IAM{Client: localClient(transport)}
	return roleSource("the container's role", provider), checkServiceURL(variable, env(variable))
}

func instanceRoleDisabled() bool { return strings.EqualFold(env("AWS_EC2_METADATA_DISABLED"), "true") }

func instanceRole(transport *http.Transport, origin string) (source, error) {
	const variable = "AWS_EC2_METADATA_SERVICE_ENDPOINT"
	provider := &credentials.IAM{Client: localClient(transport), Endpoint: env(variable)}
	return roleSource(origin, provider), checkServiceURL(variable, env(variable))
}

// stsEndpoint returns the URL of the service that issues the credentials of roles.
func (s *settings) stsEndpoint() (string, error) {
	given, err := s.endpoint("sts")
	region := s.region()
	switch {
	case err != nil:
		return "", err
	case given != "":
		return given, checkServiceURL("AWS_ENDPOINT_URL_STS", given)
	case region == "":
		return credentials.DefaultSTSRoleEndpoint, nil
	case strings.HasPrefix(region, "cn-"):
		return "https://sts." + region + ".amazonaws.com.cn", nil
	}
	return "https://sts." + region + ".amazonaws.com", nil
}

func (s *settings) environmentWebIdentity(transport *http.Transport) (source, error) {
	// The profile's endpoint_url usually names only the storage, so it does not apply here.
	endpoint := cmp.Or(env("AWS_ENDPOINT_URL_STS"), env("AWS_ENDPOINT_URL"))
	provider := &credentials.IAM{Client: roleClient(transport), Region: s.region(), Endpoint: endpoint}
	const origin = "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN"
	return roleSource(origin, provider), checkServiceURL("AWS_ENDPOINT_URL_STS", endpoint)
}

// profileRole returns the source for a section with role_arn. via is as in profileSource.
func (s *settings) profileRole(transport *http.Transport, p section, via []string) (source, error) {
	endpoint, err := s.stsEndpoint()
	if err != nil {
		return source{}, err
	}
	origin := "role_arn of " + p.String()
	if file := p.get("web_identity_token_file"); file != "" {
		return roleSource(origin, &credentials.STSWebIdentity{
			Client: roleClient(transport), STSEndpoint: endpoint, RoleARN: p.get("role_arn"),
			GetWebIDTokenExpiry: func() (*credentials.WebIdentityToken, error) {
				token, err := os.ReadFile(file)
				return &credentials.WebIdentityToken{Token: strings.TrimSpace(string(textfile.Decode(token)))}, err
			},
		}), nil
	}
	if p.get("mfa_serial") != "" {
		return source{}, fmt.Errorf("%s has mfa_serial, but nobody can be asked for a code; use credential_process", p)
	}
	seconds, err := strconv.Atoi(cmp.Or(p.get("duration_seconds"), "0"))
	if err != nil {
		return source{}, fmt.Errorf("%s: duration_seconds is not a number", p)
	}
	caller, err := s.roleCaller(transport, p, via)
	if err != nil {
		return source{}, err
	}
	fetch := func(ctx context.Context) (credentials.Value, error) {
		keys, err := caller.fetch(ctx)
		if err != nil {
			return keys, fmt.Errorf("%s: %w", caller.origin, err)
		}
		role := &credentials.STSAssumeRole{Client: roleClient(transport), STSEndpoint: endpoint}
		role.Options = credentials.STSAssumeRoleOptions{
			AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken,
			RoleARN: p.get("role_arn"), RoleSessionName: cmp.Or(p.get("role_session_name"), "chord-plugin"),
			ExternalID: p.get("external_id"), DurationSeconds: seconds, Location: cmp.Or(s.region(), "us-east-1"),
		}
		return role.RetrieveWithCredContext(nil)
	}
	return source{origin: origin, fetch: fetch}, nil
}

// roleCaller returns the source of the credentials with which a section's role is assumed.
func (s *settings) roleCaller(transport *http.Transport, p section, via []string) (source, error) {
	if name := p.get("source_profile"); name != "" {
		caller, err := s.profileSource(transport, name, via)
		if err == nil && caller.fetch == nil {
			err = fmt.Errorf("%s: the source_profile %q has no credentials", p, name)
		}
		return caller, err
	}
	// The library chooses among a web identity, the container and the instance by the variables, in that order.
	webIdentity := env("AWS_WEB_IDENTITY_TOKEN_FILE") != ""
	kind := p.get("credential_source")
	switch {
	case kind == "":
		return source{}, fmt.Errorf(
			"%s has role_arn, but no source_profile, credential_source or web_identity_token_file", p)
	case kind == "EcsContainer" && hasContainerRole() && !webIdentity:
		return containerRole(transport)
	case kind == "Ec2InstanceMetadata" && !instanceRoleDisabled() && !hasContainerRole() && !webIdentity:
		return instanceRole(transport, "the EC2 instance's role")
	}
	return source{}, fmt.Errorf("%s: the credential_source %q is not available; "+
		"use source_profile, or EcsContainer or Ec2InstanceMetadata if the AWS_* variables select it", p, kind)
}
