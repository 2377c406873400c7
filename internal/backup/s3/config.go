package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

const defaultEndpoint = "https://s3.amazonaws.com"

// settings are the AWS_* variables and the selected profile.
type settings struct {
	env         func(name string) string
	files       *sharedFiles
	profileName string
	// config is the profile's section of the config file.
	config section
}

func readSettings() (*settings, error) {
	files, err := readSharedFiles()
	if err != nil {
		return nil, err
	}
	s := &settings{env: env, files: files, profileName: cmp.Or(env("AWS_PROFILE"), "default")}
	_, s.config = files.profile(s.profileName)
	return s, nil
}

// configure creates the folder's client from the AWS_* variables and the shared files.
func (f *folder) configure(network network) error {
	s, err := readSettings()
	if err != nil {
		return err
	}
	given, err := s.endpoint("s3")
	if err != nil {
		return err
	}
	endpoint, err := parseEndpoint(cmp.Or(given, defaultEndpoint))
	if err != nil {
		return err
	}
	lookup, err := s.addressing(endpoint)
	if err != nil {
		return err
	}
	dualStack, err := s.dualStack(given, network)
	if err != nil {
		return err
	}
	f.encryption, err = s.encryption()
	if err != nil {
		return err
	}
	transport, err := newTransport(network, cmp.Or(env("AWS_CA_BUNDLE"), s.config.get("ca_bundle")))
	if err != nil {
		return err
	}
	source, err := s.findCredentials(transport)
	if err != nil {
		return err
	}
	f.keys = &keyring{source: source}
	f.client, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.New(f.keys), Secure: endpoint.Scheme == "https", Region: s.region(), BucketLookup: lookup,
		Transport: transport, MaxRetries: 1, // see folder.retry
	})
	if err != nil {
		return fmt.Errorf("%w; check AWS_ENDPOINT_URL", err)
	}
	f.client.SetS3EnableDualstack(dualStack)
	return nil
}

func parseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || !isHTTP(u) || u.User != nil || hasStrayCredentials(u) || u.RequestURI() != "/" {
		return nil, fmt.Errorf("invalid endpoint %q; "+
			"set AWS_ENDPOINT_URL to https://HOST[:PORT], without a bucket or credentials", backup.RedactURL(text))
	}
	return u, nil
}

func isHTTP(u *url.URL) bool { return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" }

func (s *settings) region() string {
	return cmp.Or(env("AWS_REGION"), env("AWS_DEFAULT_REGION"), s.config.get("region"))
}

// s3Setting returns a setting that is nested under s3 in the profile, or is in the profile itself.
func (s *settings) s3Setting(name string) string {
	return cmp.Or(s.config.get("s3."+name), s.config.get(name))
}

// endpoint returns the URL of a service, or "" for Amazon's own.
func (s *settings) endpoint(service string) (string, error) {
	if given := cmp.Or(s.env("AWS_ENDPOINT_URL_"+strings.ToUpper(service)), s.env("AWS_ENDPOINT_URL")); given != "" {
		return given, nil
	}
	name := s.config.get("services")
	services := s.files.config.section("services " + name)
	given := cmp.Or(services.get(service+".endpoint_url"), s.config.get("endpoint_url"))
	if given == "" && name != "" && services.values == nil {
		return "", fmt.Errorf("%s refers to [%s], which the file lacks", s.config, services.name)
	}
	return given, nil
}

// addressing says whether the bucket's name goes into the host name or the path.
func (s *settings) addressing(endpoint *url.URL) (minio.BucketLookupType, error) {
	style := cmp.Or(s.env("AWS_S3_ADDRESSING_STYLE"), s.s3Setting("addressing_style"))
	switch strings.ToLower(style) {
	case "", "auto":
		return minio.BucketLookupAuto, nil
	case "path":
		return minio.BucketLookupPath, nil
	case "virtual":
		// An IP address has no subdomains. At Amazon, auto is virtual for every name that its certificate covers.
		if net.ParseIP(endpoint.Hostname()) != nil || s3utils.IsAmazonEndpoint(*endpoint) {
			return minio.BucketLookupAuto, nil
		}
		return minio.BucketLookupDNS, nil
	}
	return 0, fmt.Errorf(
		"invalid addressing style %q; set AWS_S3_ADDRESSING_STYLE or addressing_style to auto, path or virtual", style)
}

// dualStack reports whether to use Amazon's names that also have IPv6 addresses, which private networks often
// cannot reach. It makes no difference to other servers.
func (s *settings) dualStack(endpoint string, network network) (bool, error) {
	if strings.Contains(endpoint, ".dualstack.") {
		return true, nil
	}
	value := cmp.Or(s.env("AWS_USE_DUALSTACK_ENDPOINT"), s.s3Setting("use_dualstack_endpoint"))
	switch strings.ToLower(value) {
	case "":
		return network.onlyIPv6(), nil
	case "true":
		return true, nil
	case "false":
		return false, nil
	}
	return false, fmt.Errorf(
		"invalid value %q; set AWS_USE_DUALSTACK_ENDPOINT or use_dualstack_endpoint to true or false", value)
}

// encryption asks the server to encrypt an upload. The zero value leaves that to the bucket's default.
type encryption struct{ algorithm, key string }

func (s *settings) encryption() (encryption, error) {
	e := encryption{algorithm: s.env("AWS_SERVER_SIDE_ENCRYPTION"), key: s.env("AWS_SSE_KMS_KEY_ID")}
	if e.algorithm == "" && e.key != "" {
		e.algorithm = "aws:kms"
	}
	switch e.algorithm {
	case "", "aws:kms", "aws:kms:dsse":
		return e, nil
	case "AES256":
		if e.key != "" {
			return e, errors.New("AWS_SSE_KMS_KEY_ID has no effect with AES256; set AWS_SERVER_SIDE_ENCRYPTION=aws:kms")
		}
		return e, nil
	}
	return e, fmt.Errorf(
		"AWS_SERVER_SIDE_ENCRYPTION: invalid value %q; expected AES256, aws:kms or aws:kms:dsse", e.algorithm)
}

// Type implements encrypt.ServerSide.
func (e encryption) Type() encrypt.Type {
	if strings.HasPrefix(e.algorithm, "aws:kms") {
		return encrypt.KMS
	}
	return encrypt.S3
}

// Marshal implements encrypt.ServerSide.
func (e encryption) Marshal(h http.Header) {
	if e.algorithm != "" {
		h.Set(encrypt.SseGenericHeader, e.algorithm)
	}
	if e.key != "" {
		h.Set(encrypt.SseKmsKeyID, e.key)
	}
}
