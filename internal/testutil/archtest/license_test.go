package archtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

// restrictiveLicense matches the licenses that must not appear in anything that users link. Some modules with an
// acceptable license contain individual files under one of these.
var restrictiveLicense = regexp.MustCompile(`SPDX-License-Identifier:.*(BUSL|SSPL|GPL|Elastic)`)

// headerSize is how many bytes at the start of a file are searched for its license.
const headerSize = 1 << 10

// TestLicenses checks the license header of every source file that is compiled into the public modules,
// except for the standard library.
func TestLicenses(t *testing.T) {
	licenses := map[string][]byte{} // by file, because the modules share most dependencies
	for _, module := range []string{".", "backend/vault", "backend/openbao"} {
		cmd := exec.Command("go", "list", "-deps", "-json=Dir,GoFiles,Standard", "./...")
		cmd.Dir = filepath.Join("../../..", module)
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", module, err)
		}
		seen := 0
		for dec := json.NewDecoder(bytes.NewReader(out)); ; {
			var p struct {
				Dir      string
				GoFiles  []string
				Standard bool
			}
			if err := dec.Decode(&p); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			for _, name := range p.GoFiles {
				if p.Standard {
					break
				}
				seen++
				file := filepath.Join(p.Dir, name)
				l, known := licenses[file]
				if !known {
					l = restrictiveLicense.Find(header(t, file))
					licenses[file] = l
				}
				if l != nil {
					t.Errorf("%s depends on %s: %s", module, file, l)
				}
			}
		}
		if seen < 100 {
			t.Errorf("%s: only %d files were checked", module, seen)
		}
	}
}

func header(t *testing.T, file string) []byte {
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, headerSize))
	if err != nil {
		t.Fatal(err)
	}
	return b
}
