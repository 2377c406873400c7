package s3

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"gopkg.in/ini.v1"

	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// maxSharedFile bounds each of the shared files, in bytes.
const maxSharedFile = 16 << 20

// comment matches a comment at the end of a line.
var comment = regexp.MustCompile(`(^|\s)[#;].*`)

// env returns a variable without the line break that a secret often ends in.
func env(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// sharedFile is AWS's config file or its credentials file.
type sharedFile struct {
	// variable may name the file. Otherwise it is ~/.aws/base.
	variable, base string
	path           string
	// sections maps names such as "profile prod" to their settings.
	sections map[string]map[string]string
}

// section is a section of a shared file. It is empty if the file lacks it.
type section struct {
	file, name string
	// values are as they were written. A nested setting has a name such as s3.addressing_style.
	values map[string]string
}

func (s section) String() string { return fmt.Sprintf("[%s] in %s", s.name, s.file) }

// get returns a value without its comment and its quotes.
func (s section) get(name string) string {
	value := strings.TrimSpace(comment.ReplaceAllString(s.values[name], ""))
	for _, quote := range []string{`"`, `'`} {
		if len(value) > 1 && strings.HasPrefix(value, quote) && strings.HasSuffix(value, quote) {
			return value[1 : len(value)-1]
		}
	}
	return value
}

func (f *sharedFile) section(name string) section {
	return section{file: f.path, name: name, values: f.sections[name]}
}

// read reads the file, which need not exist.
func (f *sharedFile) read() error {
	f.path = env(f.variable)
	chosen := f.path != ""
	if !chosen {
		home, err := os.UserHomeDir()
		if err != nil {
			return nil
		}
		f.path = filepath.Join(home, ".aws", f.base)
	}
	file, err := os.Open(f.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil && !chosen: // a service may be locked out of its home
		return nil
	case err != nil:
		return fmt.Errorf("%s: %w", f.variable, err)
	}
	defer file.Close() // read-only
	text, err := textfile.Read(file, maxSharedFile)
	if err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	return f.parse(text)
}

func (f *sharedFile) parse(text []byte) error {
	// A command may contain quotes, backslashes and semicolons, so the parser must leave values alone.
	parsed, err := ini.LoadSources(ini.LoadOptions{
		AllowNestedValues: true, InsensitiveKeys: true,
		IgnoreInlineComment: true, IgnoreContinuation: true, PreserveSurroundedQuote: true,
	}, text)
	if err != nil { // it quotes the line, which may hold a secret
		return fmt.Errorf("%s is malformed; expected lines of [PROFILE] and NAME = VALUE", f.path)
	}
	f.sections = map[string]map[string]string{}
	for _, s := range parsed.Sections() {
		name := strings.Join(strings.Fields(strings.ReplaceAll(s.Name(), `"`, "")), " ")
		if name == "profile default" {
			name = "default"
		}
		if f.sections[name] == nil {
			f.sections[name] = map[string]string{}
		}
		for _, key := range s.Keys() {
			f.sections[name][key.Name()] = key.Value()
			for _, line := range key.NestedValues() {
				inner, value, _ := strings.Cut(line, "=")
				f.sections[name][key.Name()+"."+strings.ToLower(strings.TrimSpace(inner))] = value
			}
		}
	}
	return nil
}

// sharedFiles are the two files that hold profiles.
type sharedFiles struct{ credentials, config sharedFile }

func readSharedFiles() (*sharedFiles, error) {
	files := &sharedFiles{
		credentials: sharedFile{variable: "AWS_SHARED_CREDENTIALS_FILE", base: "credentials"},
		config:      sharedFile{variable: "AWS_CONFIG_FILE", base: "config"},
	}
	return files, errors.Join(files.credentials.read(), files.config.read())
}

// profile returns a profile's section of each file.
func (f *sharedFiles) profile(name string) (keys, config section) {
	if name == "default" {
		return f.credentials.section(name), f.config.section(name)
	}
	return f.credentials.section(name), f.config.section("profile " + name)
}
