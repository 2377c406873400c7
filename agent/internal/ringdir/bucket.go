package ringdir

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/backup/s3"
)

var (
	// bucketVariable matches a line that sets a variable of the S3 client, and captures its name and its value. That is bare
	// or in one kind of quotes, without what a shell or systemd would expand there.
	bucketVariable = regexp.MustCompile(
		`^(?:export\s+)?(AWS_[A-Z0-9_]+|SSL_CERT_(?:FILE|DIR)|(?i:HTTPS?_PROXY|NO_PROXY))=(?:([^\s"'\\$]+)|"([^"\\$]+)"|'([^']+)')$`)
	// bareValue matches the values that need no quotes.
	bareValue = regexp.MustCompile(`^[A-Za-z0-9_./:+=@,%-]+$`)
)

// A Variable is one line of BucketEnvFile.
type Variable struct{ Name, Value string }

type variables []Variable

// ParseBucketEnv parses the variables for a bucket. from names the text in errors.
func ParseBucketEnv(from, text string) (all []Variable, _ error) {
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		m := bucketVariable.FindStringSubmatch(line)
		if m == nil || strings.Contains(m[3], "'") && strings.Contains(m[3], "`") { // No quotes could hold both.
			return nil, fmt.Errorf("%s: line %d does not set one variable of the bucket; expected AWS_NAME=VALUE or a proxy "+
				"variable, with single quotes around a value that has special characters", from, i+1)
		}
		all = append(all, Variable{m[1], m[2] + m[3] + m[4]})
	}
	if all == nil {
		return nil, fmt.Errorf("%s sets no variable; expected lines such as AWS_ACCESS_KEY_ID=VALUE", from)
	}
	return all, nil
}

// ReadBucketEnv reads a file with the variables for a bucket.
func ReadBucketEnv(path string) ([]Variable, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	return ParseBucketEnv(path, text)
}

// encode returns a file that means the same to a shell and to systemd.
func (all variables) encode() (text []byte) {
	for _, v := range all {
		quote := "'"
		switch {
		case bareValue.MatchString(v.Value):
			quote = ""
		case strings.Contains(v.Value, "'"):
			quote = `"`
		}
		text = fmt.Appendf(text, "%s=%s%s%[2]s\n", v.Name, quote, v.Value)
	}
	return text
}

func (all variables) byName() map[string]string {
	values := map[string]string{}
	for _, v := range all {
		values[v.Name] = v.Value
	}
	return values
}

// withCA returns the variables with another path of the CA.
func (all variables) withCA(path string) variables {
	all = slices.Clone(all)
	for i := range all {
		if all[i].Name == s3.CAVariable {
			all[i].Value = path
		}
	}
	return all
}

// settleBucket takes the variables of a request, or else those of the directory, with their CA. It refuses only new ones,
// so that a renewal never has to wait for the bucket.
func (res *Result) settleBucket(dir string, s *secrets, given []Variable) error {
	var err error
	switch {
	case given != nil:
		err = s.takeBucketEnv(given)
	case s.bucketEnv == nil:
		err = s.readBucketEnv(dir)
	}
	if err != nil || res.Ring.Bucket == "" {
		return err
	}
	values := s.bucketEnv.byName()
	if err := s3.CheckVariables(values); err != nil {
		res.warn("%s: %v", BucketEnvFile, err)
	}
	if s.bucketCA != nil {
		delete(values, s3.CAVariable)
	}
	for _, doubt := range s3.DoubtVariables(values) {
		res.warn("%s: %s", BucketEnvFile, doubt)
	}
	return nil
}

func (s *secrets) takeBucketEnv(given variables) error {
	if err := s3.CheckVariables(given.byName()); err != nil {
		return fmt.Errorf("-bucket-env: %w", err)
	}
	s.bucketEnv, s.bucketCA = given, nil
	caFile := given.byName()[s3.CAVariable]
	if caFile == "" {
		return nil
	}
	ca, err := readPEM(caFile)
	if errors.Is(err, fs.ErrNotExist) && filepath.Base(caFile) != BucketCAFile { // The machines may have it.
		return nil
	}
	if err == nil && !x509.NewCertPool().AppendCertsFromPEM(ca) {
		err = fmt.Errorf("%s has no PEM certificate", caFile)
	}
	if err != nil {
		return fmt.Errorf("-bucket-env: %s: %w", s3.CAVariable, err)
	}
	s.bucketCA = ca
	return nil
}

func (s *secrets) readBucketEnv(dir string) (err error) {
	s.bucketEnv, err = ReadBucketEnv(filepath.Join(dir, BucketEnvFile))
	if errors.Is(err, fs.ErrNotExist) { // The history shows whether there was one.
		return nil
	}
	if err != nil || filepath.Base(s.bucketEnv.byName()[s3.CAVariable]) != BucketCAFile {
		return err
	}
	s.bucketCA, err = readPEM(filepath.Join(dir, BucketCAFile))
	if err != nil {
		return fmt.Errorf("%w; the bundles need this file, so put it back", err)
	}
	return nil
}

// saveBucket writes the variables for the commands on this machine. The directory may have moved.
func (s *secrets) saveBucket(dir string) error {
	if s.bucketEnv == nil {
		return nil
	}
	env := s.bucketEnv
	if s.bucketCA != nil {
		caFile, err := filepath.Abs(filepath.Join(dir, BucketCAFile))
		if err == nil {
			err = save(caFile, s.bucketCA, public)
		}
		if err != nil {
			return err
		}
		env = env.withCA(caFile)
	}
	return save(filepath.Join(dir, BucketEnvFile), env.encode(), private)
}

// addBucketFiles adds the variables for the machines to the files of a bundle.
func (s *secrets) addBucketFiles(files map[string][]byte) {
	env := s.bucketEnv
	if s.bucketCA != nil {
		files[bundle.BucketCA], env = s.bucketCA, env.withCA(path.Join(bundle.ConfigDir, bundle.BucketCA))
	}
	if env != nil {
		files[bundle.BucketEnv] = env.encode()
	}
}
