package ringdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
)

// sourceFiles names the file from which a guarded setting comes, unless that is RingFile.
var sourceFiles = map[string]string{
	bundle.CA: CAFile, bundle.BucketEnv: BucketEnvFile, "gossip_key": GossipKeyFile, "initial_management_token": TokenFile,
}

// readHistory returns the history of a directory. For one from before 0.7.0, its bundles show how that begins.
func (r *Ring) readHistory(dir string) (bundle.History, error) {
	path := filepath.Join(dir, HistoryFile)
	text, err := readText(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r.historyOfBundles(dir), nil
	}
	if err != nil {
		return nil, err
	}
	var h bundle.History
	if json.Unmarshal([]byte(text), &h) != nil || h == nil {
		return nil, fmt.Errorf("%s is damaged; restore it from your backup, or delete it", path)
	}
	return h, nil
}

func (r *Ring) historyOfBundles(dir string) bundle.History {
	for _, m := range slices.Concat(r.Machines, r.Former) {
		b, _ := readBundle(filepath.Join(dir, m.BundleFile()))
		switch {
		case b == nil || b.RingID != r.ID:
		case b.History != nil:
			return b.History
		default:
			h := bundle.History{}
			h.Add(bundle.DigestsOf(r.ID, b.Files))
			return h
		}
	}
	return bundle.History{}
}

// extendHistory adds what the bundles are about to have. It fails if that goes back in a part that was not requested.
func (r *Ring) extendHistory(h bundle.History, s *secrets, req Request) error {
	current := bundle.DigestsOf(r.ID, r.commonFiles(s, r.Machines[0]))
	requested := map[string]bool{
		bundle.BucketEnv: req.BucketEnv != nil, "snapshot_dir": req.Bucket != "",
		"snapshot_keep": req.Keep != nil, "snapshot_keep_days": req.KeepDays != nil,
	}
	var reverted []string
	for _, part := range h.Reverted(current) {
		source, isFile := sourceFiles[part]
		if !isFile {
			source = part + " in " + RingFile
		}
		if !requested[part] && !req.AllowRollback {
			reverted = append(reverted, source)
		}
	}
	if reverted != nil {
		return fmt.Errorf("nothing was changed, because this is missing or older than at the last init: %s. The bundles would "+
			"undo a change, such as a revocation, or drop credentials. Put the current version back, or add -allow-rollback if "+
			"you mean that", strings.Join(reverted, ", "))
	}
	h.Add(current)
	return nil
}

func saveHistory(dir string, h bundle.History) error {
	text, err := json.MarshalIndent(h, "", "  ")
	if err != nil {
		return err
	}
	return save(filepath.Join(dir, HistoryFile), append(text, '\n'), private)
}
