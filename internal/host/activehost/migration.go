package activehost

import (
	"context"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/shell"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

const (
	unfinishedMigrationIn = "an import or operator migrate has not finished copying keys into the ring, so no server can start. " +
		"A move from Raft storage needs import vault-raft on all stopped servers at once. " +
		"If an import has stopped, run it again. Finish operator migrate with -start, or run " +
		"chord-plugin kv delete -recurse -yes %s and repeat it; see " +
		`"Repeat or finish a migration" in docs/migration.md`
	unfinishedMigrationOut = "operator migrate has locked the keys under %q to copy them out of the ring, so no server " +
		"can start. If it is not running, run it with -reset"
)

// Migrations returns a problem for each cluster whose migration has not finished. That includes servers with the
// adapter, which have no prefix. own is as in Clusters.
func Migrations(ctx context.Context, ring Ring, own ...string) (problems []problem.Problem, _ error) {
	all, _, err := prefixes(ctx, ring)
	if err != nil {
		return nil, err
	}
	all = slices.Concat(all, own, []string{""})
	slices.Sort(all)
	for _, prefix := range slices.Compact(all) {
		mark, err := ring.Get(ctx, prefix+hostkeys.Migration, backend.GetOptions{})
		switch {
		case err != nil:
			return nil, err
		case mark == nil:
		case hostkeys.IsDestinationMark(mark.Value):
			problems = append(problems, problem.MigrationUnfinished.About(prefix, unfinishedMigrationIn, shell.Operands(prefix)))
		default:
			problems = append(problems, problem.MigrationSourceLocked.About(prefix, unfinishedMigrationOut, prefix))
		}
	}
	return problems, nil
}
