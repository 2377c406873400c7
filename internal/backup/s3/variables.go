package s3

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
)

// CAVariable names a file with the CAs of the server.
const CAVariable = "AWS_CA_BUNDLE"

// expiryVariable is what AWS's CLI exports with temporary credentials. The client does not need it.
const expiryVariable = "AWS_CREDENTIAL_EXPIRATION"

var (
	// fileVariables and plainVariables are those that the client or its libraries read, apart from the proxy's.
	fileVariables = []string{
		CAVariable, "AWS_CONFIG_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "AWS_SHARED_CREDENTIALS_FILE",
		"AWS_WEB_IDENTITY_TOKEN_FILE", "SSL_CERT_DIR", "SSL_CERT_FILE",
	}
	plainVariables = []string{
		"AWS_ACCESS_KEY_ID", "AWS_CONTAINER_AUTHORIZATION_TOKEN", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", expiryVariable, "AWS_DEFAULT_REGION", "AWS_EC2_METADATA_DISABLED",
		"AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL_STS", "AWS_PROFILE",
		"AWS_REGION", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME", "AWS_S3_ADDRESSING_STYLE", "AWS_SECRET_ACCESS_KEY",
		"AWS_SERVER_SIDE_ENCRYPTION", "AWS_SESSION_TOKEN", "AWS_SSE_KMS_KEY_ID", "AWS_USE_DUALSTACK_ENDPOINT",
	}
)

// CheckVariables returns the error that the client of another machine would find in its variables. It reads no file, and
// sends no request.
func CheckVariables(variables map[string]string) error {
	s := &settings{env: func(name string) string { return strings.TrimSpace(variables[name]) }, files: &sharedFiles{}}
	given, err := s.endpoint("s3")
	if err != nil {
		return err
	}
	endpoint, err := parseEndpoint(cmp.Or(given, defaultEndpoint))
	if err != nil {
		return err
	}
	if _, err := s.addressing(endpoint); err != nil {
		return err
	}
	if _, err := s.dualStack(given, systemNetwork()); err != nil {
		return err
	}
	if _, err := s.encryption(); err != nil {
		return err
	}
	if expiry, err := time.Parse(time.RFC3339, s.env(expiryVariable)); err == nil && time.Now().After(expiry) {
		return fmt.Errorf("AWS_SESSION_TOKEN expired on %s; give permanent keys, or use the machines' roles", expiry.Format(time.DateOnly))
	}
	if s.hasEnvironmentKeys() || s.env("AWS_SESSION_TOKEN") != "" {
		_, err = s.environmentKeys()
	}
	return err
}

// DoubtVariables returns a sentence for each variable that another machine ignores, or cannot use for long or by itself.
func DoubtVariables(variables map[string]string) (doubts []string) {
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		switch {
		case name == "AWS_SESSION_TOKEN":
			doubts = append(doubts, "AWS_SESSION_TOKEN belongs to temporary credentials, and the backups stop when those expire")
		case name == "AWS_PROFILE":
			doubts = append(doubts, "AWS_PROFILE names a profile that the agent's user must have on each machine")
		case slices.Contains(fileVariables, name):
			doubts = append(doubts, fmt.Sprintf("%s names %s, which must exist on each machine", name, variables[name]))
		case strings.HasPrefix(name, "AWS_") && !slices.Contains(plainVariables, name):
			doubts = append(doubts, fmt.Sprintf("%s is unknown, and has no effect; the nearest name is %s",
				name, conftext.Nearest(name, slices.Concat(plainVariables, fileVariables))))
		}
	}
	return doubts
}
