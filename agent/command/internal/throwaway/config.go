package throwaway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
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

// openBaoConfig follows ownConfig for OpenBao, because Vault would warn of these settings. Until it is active, a server that
// reads as a standby looks for another. Registering the plugins again would fail on a machine that lacks one.
const openBaoConfig = `disable_standby_reads = true
plugin_auto_register  = false
`

// Each release adds settings, and any plain one may decide rights, as unsafe_cross_namespace_identity does. Blocks are what
// connects a server to other systems. So the throw-away server gets all plain settings but localSetting, and no blocks but
// these. OpenBao may have its seal in a plugin.
var takenBlocks = []string{"seal", "kms_library", "plugin", "audit"}

// localSetting matches the plain settings that say where the real server listens or writes, or that ownConfig and environ replace.
var localSetting = regexp.MustCompile(`^log_|_(?:addr|file|(?:scan|trace)_directory)$|^plugin_auto_|^disable_(?:cache|clustering|mlock|standby_reads)$`)

// isTaken reports whether the throw-away server gets a top-level setting of the real one.
func isTaken(name string, isBlock, withAudit bool) bool {
	name = strings.ToLower(name)
	if isBlock {
		return slices.Contains(takenBlocks, name) && (withAudit || name != "audit")
	}
	return !localSetting.MatchString(name)
}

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
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		excerpt, err := excerptOf(text, withAudit)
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

// excerptOf returns the settings of a file in HCL or JSON that are taken.
func excerptOf(text []byte, withAudit bool) (_ []byte, err error) {
	defer func() {
		if why := recover(); why != nil { // The parser panics on some malformed text.
			err = fmt.Errorf("the file is neither HCL nor JSON: %v", why)
		}
	}()
	text = textfile.Decode(text)
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		return excerptOfJSON(text, withAudit)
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
		if isTaken(fmt.Sprint(item.Keys[0].Token.Value()), hasBlock(item.Val), withAudit) {
			kept.Add(item)
		}
	}
	var out bytes.Buffer
	err = printer.Fprint(&out, &kept)
	return append(out.Bytes(), '\n'), err
}

// hasBlock reports whether a value is a block, or a list with one.
func hasBlock(value ast.Node) bool {
	list, isList := value.(*ast.ListType)
	_, isBlock := value.(*ast.ObjectType)
	return isBlock || isList && slices.ContainsFunc(list.List, hasBlock)
}

func excerptOfJSON(text []byte, withAudit bool) ([]byte, error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, err
	}
	maps.DeleteFunc(all, func(name string, value json.RawMessage) bool {
		isBlock := bytes.HasPrefix(bytes.TrimLeft(value, "[ \t\r\n"), []byte("{"))
		return !isTaken(name, isBlock, withAudit)
	})
	return json.Marshal(all)
}
