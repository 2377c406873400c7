package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// findCredentials returns the first source of credentials that is configured. The library's own chain would
// hide a source's error, fall back to anonymous requests, and ignore AWS_EC2_METADATA_DISABLED.
func (s *settings) findCredentials(transport *http.Transport) (source, error) {
	if s.hasEnvironmentKeys() {
		return s.environmentKeys()
	}
	found, err := s.profileSource(transport, s.profileName, nil)
	if err != nil || found.fetch != nil {
		return found, err
	}
	keys, config := s.files.profile(s.profileName)
	switch {
	case env("AWS_PROFILE") != "" && len(config.values) == 0:
		return source{}, fmt.Errorf("AWS_PROFILE: %q has no credentials for the profile %q", keys.file, keys.name)
	case env("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return s.environmentWebIdentity(transport)
	case hasContainerRole():
		return containerRole(transport)
	case instanceRoleDisabled():
		return source{}, fmt.Errorf("no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put them in %s",
			cmp.Or(keys.file, "~/.aws/credentials"))
	}
	return instanceRole(transport, "the EC2 instance's role, because AWS_ACCESS_KEY_ID is not set")
}

func (s *settings) hasEnvironmentKeys() bool {
	return s.env("AWS_ACCESS_KEY_ID") != "" || s.env("AWS_SECRET_ACCESS_KEY") != ""
}

func (s *settings) environmentKeys() (source, error) {
	value := credentials.Value{
		AccessKeyID: s.env("AWS_ACCESS_KEY_ID"), SecretAccessKey: s.env("AWS_SECRET_ACCESS_KEY"),
		SessionToken: s.env("AWS_SESSION_TOKEN"),
	}
	if value.AccessKeyID == "" || value.SecretAccessKey == "" {
		return source{}, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both")
	}
	fetch := func(context.Context) (credentials.Value, error) { return value, nil }
	return source{origin: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", fetch: fetch}, nil
}

// profileSource returns a profile's source, or the zero value if it has none. via lists the profiles whose
// source_profile has led here.
func (s *settings) profileSource(transport *http.Transport, name string, via []string) (source, error) {
	keys, config := s.files.profile(name)
	for _, p := range []section{keys, config} {
		// As in AWS's tools, the keys of a source profile take precedence over its role.
		keysFirst := len(via) > 0 && hasKeys(p)
		switch {
		case p.get("role_arn") != "" && !keysFirst:
			if slices.Contains(via, name) {
				return source{}, fmt.Errorf("%s is its own source_profile, and has no keys", p)
			}
			return s.profileRole(transport, p, append(via, name))
		case p.get("sso_account_id") != "":
			return source{}, fmt.Errorf("%s uses SSO, which needs the AWS CLI; use another profile with "+
				"credential_process = aws configure export-credentials --profile %s", p, name)
		case p.get("credential_process") != "":
			return processSource(p)
		case hasKeys(p):
			return fileKeys(name, p), nil
		}
		for setting := range p.values {
			if strings.Contains(setting, "access_key") {
				return source{}, fmt.Errorf("%s is incomplete; set aws_access_key_id and aws_secret_access_key", p)
			}
		}
	}
	return source{}, nil
}

func hasKeys(p section) bool {
	return p.get("aws_access_key_id") != "" && p.get("aws_secret_access_key") != ""
}

// fileKeys returns a source that reads the files again, because keys are rotated while a schedule runs.
func fileKeys(profile string, found section) source {
	fetch := func(context.Context) (credentials.Value, error) {
		files, err := readSharedFiles()
		if err != nil {
			return credentials.Value{}, err
		}
		p, config := files.profile(profile)
		if !hasKeys(p) {
			p = config
		}
		return credentials.Value{
			AccessKeyID: p.get("aws_access_key_id"), SecretAccessKey: p.get("aws_secret_access_key"),
			SessionToken: p.get("aws_session_token"),
		}, nil
	}
	return source{origin: found.String(), fetch: fetch}
}
