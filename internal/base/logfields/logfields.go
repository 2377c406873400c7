// Package logfields keeps a plugin's log readable on its way to the host.
//
// The plugin writes JSON, which go-plugin decodes into a map without types. Left alone, the host would print
// a duration as 1e+06, a peer as a map of its fields, and the fields of each line in a random order.
package logfields

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// AsText returns a logger for the plugin's side. It converts the value of each field to text.
func AsText(l hclog.Logger) hclog.Logger { return &logger{l, asText} }

// Sorted returns a logger for the host's side. It sorts the fields by name, and drops the plugin's
// timestamp, which repeats the host's.
func Sorted(l hclog.Logger) hclog.Logger { return &logger{l, sorted} }

func asText(args []any) []any {
	args = slices.Clone(args)
	for i := 1; i < len(args); i += 2 {
		args[i] = text(args[i])
	}
	return args
}

func text(value any) any {
	switch value.(type) {
	case string, bool, hclog.Format: // these survive JSON
		return value
	case error, fmt.Stringer:
		return fmt.Sprint(value)
	}
	list := reflect.ValueOf(value)
	if list.Kind() != reflect.Slice {
		return fmt.Sprint(value)
	}
	items := make([]string, list.Len())
	for i := range items {
		items[i] = fmt.Sprint(list.Index(i).Interface())
	}
	return "[" + strings.Join(items, ", ") + "]"
}

func sorted(args []any) []any {
	if len(args)%2 != 0 {
		return args
	}
	fields := slices.DeleteFunc(slices.Collect(slices.Chunk(args, 2)), func(f []any) bool { return f[0] == "timestamp" })
	slices.SortStableFunc(fields, func(a, b []any) int { return strings.Compare(fmt.Sprint(a[0]), fmt.Sprint(b[0])) })
	return slices.Concat(fields...)
}

// logger rewrites the fields of its own lines, and those of the loggers that are derived from it.
type logger struct {
	hclog.Logger
	rewrite func(args []any) []any
}

func (l *logger) Log(level hclog.Level, msg string, args ...any) {
	if level >= l.GetLevel() || l.isIntercepted() {
		l.Logger.Log(level, msg, l.rewrite(args)...)
	}
}

// isIntercepted reports whether lines below the logger's level may still reach a sink, as they do for
// "vault monitor".
func (l *logger) isIntercepted() bool {
	_, ok := l.Logger.(hclog.InterceptLogger)
	return ok
}

func (l *logger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *logger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *logger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *logger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *logger) With(args ...any) hclog.Logger {
	return &logger{l.Logger.With(l.rewrite(args)...), l.rewrite}
}

func (l *logger) Named(name string) hclog.Logger { return &logger{l.Logger.Named(name), l.rewrite} }

func (l *logger) ResetNamed(name string) hclog.Logger {
	return &logger{l.Logger.ResetNamed(name), l.rewrite}
}
