// Package history sums up the changes between saved points, for each mount of Vault or OpenBao and each other folder.
package history

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup/points"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A Log collects changes. The zero value is ready for use.
type Log struct {
	// Only selects the folders whose prefix contains it. All includes those in which a server keeps its books.
	Only string
	All  bool
	// OnlyDeletions leaves out the steps that have none, and WithKeys fills Step.Keys.
	OnlyDeletions, WithKeys bool

	folders map[string]*Folder
}

// A Folder is a mount, or another group of keys.
type Folder struct {
	Prefix string `json:"prefix"`
	// Mount is the UUID of a secrets engine, or empty.
	Mount string `json:"mount,omitempty"`
	// Holds says what the keys are, as far as their names show that.
	Holds string  `json:"holds,omitempty"`
	Steps []*Step `json:"changes"`

	keys int
}

// A Step has the changes that the point at After lacks, and that the point at Until has.
type Step struct {
	After       time.Time `json:"after"`
	Until       time.Time `json:"until"`
	Created     int       `json:"created"`
	Overwritten int       `json:"overwritten"`
	Deleted     int       `json:"deleted"`
	// Left is the number of keys in the folder afterward.
	Left int        `json:"keys_left"`
	Keys []KeyEvent `json:"keys,omitempty"`
}

// A KeyEvent is the change of one key.
type KeyEvent struct {
	Key   string       `json:"key"`
	Event points.Event `json:"event"`
}

// Selects reports whether the log needs the changes of a key.
func (l *Log) Selects(key string) bool {
	p := placeOf(key)
	return strings.Contains(p.prefix, l.Only) && (l.All || !p.isBookkeeping)
}

// Add adds a change of a selected key. Changes must come in the order of their points.
func (l *Log) Add(c points.Change) {
	f := l.folderOf(c.Key)
	if c.Event == points.Present {
		f.keys++
		return
	}
	if len(f.Steps) == 0 || !f.Steps[len(f.Steps)-1].Until.Equal(c.Until) {
		f.Steps = append(f.Steps, &Step{After: c.After.UTC(), Until: c.Until.UTC()})
	}
	step := f.Steps[len(f.Steps)-1]
	switch c.Event {
	case points.Created:
		step.Created++
		f.keys++
	case points.Overwritten:
		step.Overwritten++
	case points.Deleted:
		step.Deleted++
		f.keys--
	}
	step.Left = f.keys
	if l.WithKeys && (c.Event == points.Deleted || !l.OnlyDeletions) {
		step.Keys = append(step.Keys, KeyEvent{c.Key, c.Event})
	}
}

func (l *Log) folderOf(key string) *Folder {
	p := placeOf(key)
	f := l.folders[p.prefix]
	if f == nil {
		f = &Folder{Prefix: p.prefix, Mount: p.mount, Holds: p.holds}
		if l.folders == nil {
			l.folders = map[string]*Folder{}
		}
		l.folders[p.prefix] = f
	}
	if f.Mount != "" && f.Holds == "" {
		f.Holds = engineWith(strings.TrimPrefix(key, p.prefix))
	}
	return f
}

// IsEmpty reports whether no selected key has existed.
func (l *Log) IsEmpty() bool { return len(l.folders) == 0 }

// engineWith names the engine that a key gives away, or returns "".
func engineWith(key string) string {
	switch {
	case hostkeys.IsVersioned(key):
		return "kv version 2"
	case hostkeys.HasIdentities(key):
		return "identities"
	}
	return ""
}

// Folders ends the log, and returns the folders with changes, sorted by prefix.
func (l *Log) Folders() []*Folder {
	changed := []*Folder{} // never null in JSON
	for _, prefix := range slices.Sorted(maps.Keys(l.folders)) {
		f := l.folders[prefix]
		switch {
		case l.OnlyDeletions:
			f.Steps = slices.DeleteFunc(f.Steps, func(s *Step) bool { return s.Deleted == 0 })
		case !l.WithKeys: // The time of each key would be lost.
			f.Steps = joinCreations(f.Steps)
		}
		for _, step := range f.Steps {
			slices.SortFunc(step.Keys, func(a, b KeyEvent) int { return strings.Compare(a.Key, b.Key) })
		}
		if len(f.Steps) > 0 {
			changed = append(changed, f)
		}
	}
	return changed
}

// joinCreations joins successive steps in which nothing was lost, so that the others stand out.
func joinCreations(steps []*Step) (joined []*Step) {
	losesNothing := func(s *Step) bool { return s.Overwritten == 0 && s.Deleted == 0 }
	for _, step := range steps {
		if len(joined) == 0 || !losesNothing(step) || !losesNothing(joined[len(joined)-1]) {
			joined = append(joined, step)
			continue
		}
		last := joined[len(joined)-1]
		last.Until, last.Left = step.Until, step.Left
		last.Created += step.Created
	}
	return joined
}

// Title describes a folder in one line.
func (f *Folder) Title() string {
	title := f.Prefix
	switch {
	case f.Mount != "" && strings.HasPrefix(f.Prefix, hostkeys.Mounts):
		title = "mount " + f.Mount
	case f.Mount != "":
		title = "mount " + f.Mount + " in " + strings.TrimSuffix(f.Prefix, hostkeys.Mounts+f.Mount+"/")
	case f.Prefix == "":
		title = "keys outside any folder"
	}
	if f.Holds != "" {
		title += " (" + f.Holds + ")"
	}
	return title
}
