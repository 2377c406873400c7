package throwaway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/printer"

	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

// ownConfig is formatted with the directory of the storage's socket, the path of the server's own socket, and the
// address of the proxy. Both hosts have this storage type. Without a cache, each request looks its token up again.
const ownConfig = `storage "postgresql" {
  connection_url = "host=%s"
  ha_enabled     = "true"
}
listener "unix" {
  address = %q
}
api_addr           = %q
disable_clustering = true
disable_cache      = true
`

// sealSettings are all that is taken from the real server's configuration, apart from its audit devices. OpenBao may have
// its seal in a plugin.
var sealSettings = []string{"seal", "kms_library", "plugin_directory", "plugin"}

// overridingVariable matches the variables that would override ownConfig, or speak to the real server's supervisor.
var overridingVariable = regexp.MustCompile(`^(?:PG[A-Z]+|NOTIFY_SOCKET|JOURNAL_STREAM|(?:LISTEN|WATCHDOG)_[A-Z]+|` +
	`(?:VAULT|BAO)_(?:PG_\w+|(?:API|REDIRECT|ADVERTISE|CLUSTER)_ADDR|CLUSTER_INTERFACE|CONFIG_PATH|LOG_\w+))=`)

// A Server says how the real server is run.
type Server struct {
	Program string
	// Configs are files and directories. They are relative to Dir, unless that is empty.
	Configs []string
	Dir     string
	Environ []string
	// Account is nil if the server runs as the same user as this process.
	Account *Account
}

// An Account is a user and its groups.
type Account struct {
	UID, GID uint32
	Groups   []uint32
}

// environ returns the variables of the throw-away server. The seal may need any of the others.
func (s *Server) environ() []string {
	inherited := slices.DeleteFunc(slices.Clone(s.Environ), overridingVariable.MatchString)
	// Vault's unit grants the right to lock memory, and this process may be unable to. OpenBao would warn of the setting.
	return append(inherited, "VAULT_DISABLE_MLOCK=true")
}

// excerpts returns what the throw-away server needs of each configuration file.
func (s *Server) excerpts(withAudit bool) (all [][]byte, _ error) {
	files, err := s.configFiles()
	if err != nil {
		return nil, err
	}
	settings := slices.Clone(sealSettings)
	if withAudit {
		settings = append(settings, "audit", "allow_audit_log_prefixing")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		excerpt, err := excerptOf(text, settings)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, excerpt)
	}
	return all, nil
}

// configFiles returns the files that the real server reads.
func (s *Server) configFiles() (files []string, _ error) {
	for _, path := range s.Configs {
		if !filepath.IsAbs(path) {
			path = filepath.Join(s.Dir, path)
		}
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if !info.IsDir() {
			files = append(files, path)
			continue
		}
		entries, err := os.ReadDir(path)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			ext, isEditorsLock := filepath.Ext(e.Name()), strings.HasPrefix(e.Name(), ".#")
			if !e.IsDir() && !isEditorsLock && (ext == ".hcl" || ext == ".json") {
				files = append(files, filepath.Join(path, e.Name()))
			}
		}
	}
	return files, nil
}

// excerptOf returns the named settings of a file in HCL or JSON.
func excerptOf(text []byte, settings []string) (_ []byte, err error) {
	defer func() {
		if why := recover(); why != nil { // The parser panics on some malformed text.
			err = fmt.Errorf("the file is neither HCL nor JSON: %v", why)
		}
	}()
	text = textfile.Decode(text)
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		return excerptOfJSON(text, settings)
	}
	file, err := hcl.ParseBytes(text)
	if err != nil {
		return nil, err
	}
	all, ok := file.Node.(*ast.ObjectList)
	if !ok {
		return nil, errors.New("expected a list of settings")
	}
	var kept ast.ObjectList
	for _, item := range all.Items {
		if slices.Contains(settings, keyOf(item, 0)) && !isEnginePlugin(keyOf(item, 0), keyOf(item, 1)) {
			kept.Add(item)
		}
	}
	var out bytes.Buffer
	err = printer.Fprint(&out, &kept)
	return append(out.Bytes(), '\n'), err
}

func keyOf(item *ast.ObjectItem, i int) string {
	if i >= len(item.Keys) {
		return ""
	}
	return strings.ToLower(fmt.Sprint(item.Keys[i].Token.Value()))
}

// isEnginePlugin reports whether a block declares a plugin that is no seal. The server might download it.
func isEnginePlugin(setting, kind string) bool { return setting == "plugin" && kind != "kms" }

func excerptOfJSON(text []byte, settings []string) ([]byte, error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, err
	}
	kept := map[string]any{}
	for name, value := range all {
		if slices.Contains(settings, strings.ToLower(name)) {
			kept[name] = value
		}
	}
	var plugins struct{ KMS json.RawMessage }
	delete(kept, "plugin")
	if json.Unmarshal(all["plugin"], &plugins) == nil && plugins.KMS != nil {
		kept["plugin"] = map[string]any{"kms": plugins.KMS}
	}
	return json.Marshal(kept)
}
