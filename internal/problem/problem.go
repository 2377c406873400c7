// Package problem is the catalog of what can be wrong with a node or its ring. The package that finds a condition
// describes it as a Problem of one of the kinds in catalog.go. Status, the log, the metrics, the web UI and the manual
// all derive from that.
package problem

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// A Kind is an entry of the catalog.
type Kind struct {
	// Name is a stable interface: alerts, silences and scripts depend on it.
	Name string
	// Severity is ringadmin.SeverityProblem or ringadmin.SeverityWarning.
	Severity string
	// Meaning and Remedy hold for every problem of the kind.
	Meaning, Remedy string
	// Runbook is the section of the manual that says more, relative to docs/. It may be empty.
	Runbook string
}

// A Problem is one occurrence of a kind, which may be a warning.
type Problem struct {
	Kind *Kind
	// Subject tells apart the problems of a kind that can exist at once, as by the name of a member. It must not change
	// while the problem lasts.
	Subject string
	// Message states the particulars, and then what to do. It must not name a key, because callers who may read none
	// see it.
	Message string
}

// New returns a problem of the kind, with a formatted message.
func (k *Kind) New(format string, args ...any) Problem { return k.About("", format, args...) }

// About is like New, for a kind that needs a subject.
func (k *Kind) About(subject, format string, args ...any) Problem {
	return Problem{Kind: k, Subject: subject, Message: fmt.Sprintf(format, args...)}
}

// Messages returns the messages of the problems that have a severity.
func Messages(all []Problem, severity string) (messages []string) {
	for _, p := range all {
		if p.Kind.Severity == severity {
			messages = append(messages, p.Message)
		}
	}
	return messages
}

// AddTo adds problems to a status.
func AddTo(s *ringadmin.Status, all []Problem) {
	for _, p := range all {
		add(s, ringadmin.Diagnostic{Kind: p.Kind.Name, Severity: p.Kind.Severity, Message: p.Message, Remedy: p.Kind.Remedy})
	}
}

func add(s *ringadmin.Status, d ringadmin.Diagnostic) {
	s.Diagnostics = appended(s.Diagnostics, d)
	if d.Severity == ringadmin.SeverityProblem {
		s.Problems = appended(s.Problems, d.Message)
	} else {
		s.Warnings = appended(s.Warnings, d.Message)
	}
}

// Merge adds to a status what other nodes report and it does not, each after the names of the nodes that report it.
func Merge(s *ringadmin.Status, others []*ringadmin.Status) {
	var found []ringadmin.Diagnostic
	reporters := map[ringadmin.Diagnostic][]string{}
	for _, other := range others {
		for _, d := range elements(other.Diagnostics) {
			if reporters[d] == nil && !slices.Contains(elements(s.Diagnostics), d) {
				found = append(found, d)
			}
			reporters[d] = append(reporters[d], other.Name)
		}
	}
	for _, d := range found {
		d.Message = "at " + strings.Join(reporters[d], ", ") + ": " + d.Message
		add(s, d)
	}
}

// appended returns a new list, or list itself if there is nothing to add.
func appended[T any](list *[]T, more ...T) *[]T {
	if len(more) == 0 {
		return list
	}
	return new(slices.Concat(elements(list), more))
}

func elements[T any](list *[]T) []T {
	if list == nil {
		return nil
	}
	return *list
}

// In returns the diagnostics of a status that have a severity.
func In(s *ringadmin.Status, severity string) (all []ringadmin.Diagnostic) {
	for _, d := range elements(s.Diagnostics) {
		if d.Severity == severity {
			all = append(all, d)
		}
	}
	return all
}

// A Set holds the problems that an event or a background task has found, until their source withdraws them. The
// sources are fixed, which bounds its size. The zero value is ready to use, also concurrently.
type Set struct {
	mu       sync.Mutex
	bySource map[string][]Problem
}

// Put replaces the problems of a source. Without any, it ends them.
func (s *Set) Put(source string, found ...Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bySource == nil {
		s.bySource = map[string][]Problem{}
	}
	s.bySource[source] = found
}

// Has reports whether a source has any problem.
func (s *Set) Has(source string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.bySource[source]) > 0
}

// Clear ends all problems.
func (s *Set) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.bySource)
}

// All returns the problems, in the order of their sources.
func (s *Set) All() (all []Problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, source := range slices.Sorted(maps.Keys(s.bySource)) {
		all = append(all, s.bySource[source]...)
	}
	return all
}
