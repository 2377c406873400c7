package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/command/internal/baoconf"
	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/migrate"
)

// A copy of OpenBao's keys can be exact, and still lock out applications or tenants. This file finds that out in advance.

// errConsistentTokens has no override, because the remedy begins with removing its cause.
var errConsistentTokens = errors.New("OpenBao has disable_ssct_tokens = false, so the tokens of its applications name a " +
	"position in the log of its storage, and no other storage accepts them.\n" +
	"Remove that setting, and restart the servers one at a time on their present storage. " +
	"Move only when every application has logged in again, or has been given a new token. Renewing a token does not help")

const (
	unknownSettingsWarning = "warning: OpenBao's settings are unknown here; give its file with -server-config to have them checked.\n" +
		"Tokens that were issued with disable_ssct_tokens = false do not work on another storage.\n"
	ownSealWarning = "warning: the data has a namespace with its own seal. Such a namespace stays unsealed through a failover only " +
		"with OpenBao 2.7 or newer, and without disable_standby_reads = true. %s.\n"
	standbyReadsWarning = "warning: remove disable_standby_reads = true from each server. On Raft storage too, it makes every " +
		"failover seal the namespaces that have their own seal.\n"
)

// mayHaveLogPositions reports whether a release of OpenBao, which may be unknown, asks its storage for log positions. It
// then puts them in consistent tokens, and reads at standbys on the socket.
func mayHaveLogPositions(r hostkeys.Release) bool { return r == hostkeys.Release{} || r.AtLeast(2, 7) }

// checkTokensSurvive fails if an installed OpenBao is on Raft storage, and a move would invalidate its tokens.
func checkTokensSurvive(config string, r hostkeys.Release) error {
	settings, err := baoconf.Read(config)
	isAtRisk := err == nil && settings.UsesRaft && settings.ConsistentTokens // The server may be in a container.
	if isAtRisk && mayHaveLogPositions(r) {
		return fmt.Errorf("%s: %w", config, errConsistentTokens)
	}
	return nil
}

// An openBaoCheck checks the data of an import against the settings of its server.
type openBaoCheck struct {
	*streams
	format string
	// given has the settings of -server-config, or is nil.
	given *baoconf.Settings
	// isLeaving is set if the data has been copied out of the ring.
	isLeaving bool
}

// run is an Import.CheckServer.
func (c openBaoCheck) run(ctx context.Context, data hostkeys.Traits) error {
	if !data.IsOpenBao {
		return nil
	}
	settings := c.findSettings(ctx)
	if mayHaveLogPositions(data.Release) {
		if settings == nil {
			fmt.Fprint(c.stderr, unknownSettingsWarning)
		} else if settings.ConsistentTokens {
			return errConsistentTokens
		}
	}
	remedy := ownSealRemedy(data.Release, settings)
	switch {
	case c.isLeaving && settings != nil && settings.NoStandbyReads:
		fmt.Fprint(c.stderr, standbyReadsWarning)
	case !c.isLeaving && data.HasOwnSeal && remedy != "":
		fmt.Fprintf(c.stderr, ownSealWarning, remedy)
	}
	return nil
}

// findSettings returns the settings of the server, or nil if nothing reveals them.
func (c openBaoCheck) findSettings(ctx context.Context) *baoconf.Settings {
	if c.given != nil {
		return c.given
	}
	host := bundle.Hosts["openbao"]
	// Whoever has saved a snapshot can call the server. The other formats come from a stopped one.
	if c.format == migrate.VaultSnapshot && agent.Lookup(c.environ, "BAO_ADDR")+agent.Lookup(c.environ, "VAULT_ADDR") != "" {
		settings, err := baoconf.Ask(ctx, host.Program, c.environ)
		if err == nil {
			return settings
		}
	}
	settings, _ := baoconf.Read(host.Config) // This machine may have no server.
	return settings
}

// ownSealRemedy returns what keeps a failover from sealing namespaces, or "" if nothing is needed. settings may be nil.
func ownSealRemedy(r hostkeys.Release, settings *baoconf.Settings) string {
	var steps []string
	if !mayHaveLogPositions(r) {
		steps = append(steps, fmt.Sprintf("Upgrade the servers from %s before the move", r))
	}
	if settings == nil {
		steps = append(steps, "Make sure that no server has that setting")
	} else if settings.NoStandbyReads {
		steps = append(steps, "Remove that setting from each server")
	}
	return strings.Join(steps, ". ")
}
