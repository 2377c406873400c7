package plugin

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/chord-plugin/chord-plugin/internal/base/pinned"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
)

// An origin is the binary and the directories of a client's first process. By the time of a restart, their names may
// lead elsewhere: the host may have changed its working directory, and a deployment may have replaced a file or a link.
type origin struct {
	binary *pinned.Program
	// workDir and dataDir are absolute and free of symbolic links. data describes the latter, or is nil if there is none.
	workDir, dataDir string
	data             fs.FileInfo
}

// newOrigin pins the binary and the working directory, before the first process starts.
func newOrigin(binary string) (*origin, error) {
	program, err := pinned.Open(binary)
	if err != nil {
		return nil, err
	}
	workDir, _ := os.Getwd() // If that fails, no relative path works.
	workDir, _ = filepath.EvalSymlinks(workDir)
	return &origin{binary: program, workDir: workDir}, nil
}

// recordDataDir records the data directory, which the first process may have created.
func (o *origin) recordDataDir(configured string) {
	if configured == "" {
		return
	}
	if !filepath.IsAbs(configured) {
		configured = o.workDir + string(filepath.Separator) + configured // Join would resolve ".." before the links.
	}
	o.dataDir, _ = filepath.EvalSymlinks(configured)
	o.data, _ = os.Stat(o.dataDir) // To another plugin, the setting may mean something else.
}

// apply returns the configuration for a restart. It fails with supervisor.ErrRestartHost if the origin is lost.
func (o *origin) apply(cfg Config) (Config, error) {
	var err error
	cfg.Path, err = o.binary.Path()
	if err != nil {
		return Config{}, fmt.Errorf("%w; %w", err, supervisor.ErrRestartHost)
	}
	if o.data == nil {
		return cfg, nil
	}
	if !isFile(o.dataDir, o.data) {
		return Config{}, fmt.Errorf("the data directory %s has been removed or replaced; %w", o.dataDir, supervisor.ErrRestartHost)
	}
	cfg.Configuration = maps.Clone(cfg.Configuration)
	cfg.Configuration["data_dir"] = o.dataDir
	return cfg, nil
}
