//go:build !mutation

package mirror

import "context"

// Holds reports whether a rule is enabled. The compiler removes the call.
func Holds(Rule) bool { return true }

// These rules forbid a step, so a build with the tag "mutation" has to add it.

func (*copier) breakTellAfter(context.Context, *round, []Change) {}
func (*copier) breakKeepDraft([]Change)                          {}
