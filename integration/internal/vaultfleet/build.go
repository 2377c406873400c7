package vaultfleet

import (
	"context"
	"path/filepath"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// Build builds Vault and chord-plugin into dir, which must be an absolute path, and returns the paths of
// the binaries. module is the directory integration/hosts/vault. Building Vault takes minutes on a cold
// cache.
func Build(ctx context.Context, module, dir string) (vault, plugin string, err error) {
	vault, plugin = filepath.Join(dir, "vault"), filepath.Join(dir, "chord-plugin")
	if err := testbinary.Build(ctx, filepath.Join(module, "..", "..", ".."), plugin, "./cmd/chord-plugin"); err != nil {
		return "", "", err
	}
	if err := testbinary.Build(ctx, module, vault, "-tags", "vaultsdk09", "-ldflags", "-s -w", "./server"); err != nil {
		return "", "", err
	}
	return vault, plugin, nil
}
