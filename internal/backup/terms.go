package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// Terms say how long the nodes keep their snapshots, and who can decrypt them. The nodes take turns in one series, so each
// must meet the settings of all. A new machine with the defaults would otherwise delete the history of the others.
type Terms struct {
	// Target is the node's snapshot_dir.
	Target         string
	Keep, KeepDays int
	Recipients     Recipients
}

// Terms returns a node's own terms, extended by those in the list as last read. It reads the list if that has never succeeded.
func (r *Registry) Terms(ctx context.Context, own Terms) (Terms, error) {
	if r.seen.Load() == nil {
		if err := r.Update(ctx, nil); r.seen.Load() == nil {
			return Terms{}, fmt.Errorf("read the other nodes' settings from the ring: %w", err)
		}
	}
	for _, s := range *r.seen.Load() {
		if !hasTerms(s) {
			continue
		}
		own.Recipients = own.Recipients.with(s.Recipients)
		if mayBeSameTarget(s.Target, own.Target) {
			own.Keep, own.KeepDays = max(own.Keep, s.Keep), max(own.KeepDays, s.KeepDays)
		}
	}
	return own, nil
}

// mayBeSameTarget reports true for any two directories, because machines may mount one share at different paths.
func mayBeSameTarget(a, b string) bool {
	if !IsURL(a) && !IsURL(b) {
		return true
	}
	return strings.EqualFold(strings.TrimSuffix(clip(a), "/"), strings.TrimSuffix(clip(b), "/"))
}

func hasTerms(s ringadmin.SnapshotSchedule) bool { return !s.Command && s.Keep > 0 }

// AsksForMore reports whether the entry of a node extends the terms of another. Such an entry must outlast an outage.
func AsksForMore(s, than ringadmin.SnapshotSchedule) bool {
	isNew := func(key string) bool { return !slices.Contains(strings.Fields(than.Recipients), key) }
	return s.Keep > than.Keep || s.KeepDays > than.KeepDays || slices.ContainsFunc(strings.Fields(s.Recipients), isNew)
}

// DiagnoseTerms returns a warning for each of the terms on which the nodes in the result of Registry.Schedules differ.
func DiagnoseTerms(all []ringadmin.SnapshotSchedule) (found []problem.Problem) {
	nodes := slices.DeleteFunc(slices.Clone(all), func(s ringadmin.SnapshotSchedule) bool { return !hasTerms(s) })
	slices.SortFunc(nodes, func(a, b ringadmin.SnapshotSchedule) int { return strings.Compare(a.Name, b.Name) })
	check := func(setting, effect string, value func(ringadmin.SnapshotSchedule) string) {
		i := slices.IndexFunc(nodes, func(s ringadmin.SnapshotSchedule) bool { return value(s) != value(nodes[0]) })
		if i >= 0 {
			found = append(found, problem.SnapshotSettingsDiffer.About(setting, "%s is %s at %s, but %s at %s. %s",
				setting, value(nodes[0]), nodes[0].Name, value(nodes[i]), nodes[i].Name, effect))
		}
	}
	const keepsMost = "Nodes that share a target keep the most that any of them asks for. Give all the same value"
	check("snapshot_keep", keepsMost, func(s ringadmin.SnapshotSchedule) string { return fmt.Sprint(s.Keep) })
	check("snapshot_keep_days", keepsMost, func(s ringadmin.SnapshotSchedule) string { return fmt.Sprint(s.KeepDays) })
	check("snapshot_recipients", "The ring encrypts to the keys of all nodes, unless only some are post-quantum. Give all the same keys", abbreviateKeys)
	return found
}

// keyEnding is how many characters tell two public keys apart in a message.
const keyEnding = 8

func abbreviateKeys(s ringadmin.SnapshotSchedule) string {
	var endings []string
	for key := range strings.FieldsSeq(s.Recipients) {
		endings = append(endings, "age1..."+key[max(0, len(key)-keyEnding):])
	}
	return "[" + strings.Join(endings, ", ") + "]"
}
