package webui

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"html/template"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// functions are the template functions.
var functions = template.FuncMap{
	"visible": visible, "size": size, "percent": func(part float64) string { return fmt.Sprintf("%.0f%%", 100*part) },
	"figure": keyIcon, "last": lastPart, "folder": func(name string) bool { return strings.HasSuffix(name, "/") }, "number": number, "capital": capital,
	"since": since, "duration": formatDuration, "plural": plural, "grouped": grouped, "bytes": func(n uint64) string { return size(int(min(n, math.MaxInt))) }, "clock": formatSkew, "names": joinNames,
	"shortBack": shortBack, "change": formatChange, "keyCount": formatKeyCount, "builtIn": isBuiltIn, "expiry": formatExpiry, "age": formatAge,
}

var numbers = []string{"no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine"}

// number spells out numbers below ten.
func number(n int) string {
	if n >= 0 && n < len(numbers) {
		return numbers[n]
	}
	return fmt.Sprint(n)
}

func capital(s string) string {
	r, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(r)) + s[n:]
}

// formatChange returns the label for a ringadmin.RingMember's Change.
func formatChange(change string) string {
	switch change {
	case "joins":
		return "joining"
	case "leaves":
		return "leaving"
	}
	return change
}

func is(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// joinNames joins names into a list such as "a, b and c".
func joinNames(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// plural returns the singular or plural of noun, to match n.
func plural(n int, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}

// grouped formats a number with thousands separators.
func grouped(n uint64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatRounded formats x with a precision that is easy to read at a glance.
func formatRounded(x float64) string {
	switch {
	case x >= 100:
		return grouped(uint64(math.Round(x)))
	case x >= 10:
		return strconv.FormatFloat(x, 'f', 0, 64)
	case x >= 1:
		return strconv.FormatFloat(math.Round(x*10)/10, 'f', -1, 64)
	}
	return strconv.FormatFloat(math.Round(x*100)/100, 'f', -1, 64)
}

// formatDuration formats d in its largest whole unit.
func formatDuration(d time.Duration) string {
	for _, unit := range []struct {
		noun string
		d    time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if n := int(d / unit.d); n > 0 {
			return fmt.Sprintf("%d %s", n, plural(n, unit.noun))
		}
	}
	n := max(0, int(d/time.Second))
	return fmt.Sprintf("%d %s", n, plural(n, "second"))
}

// goDuration matches a word that time.Duration prints for a minute or more.
var goDuration = regexp.MustCompile(` (\d+h)?\d+m\d+s\b`)

// spellDurations replaces each duration in text, such as 1h30m0s, with words.
func spellDurations(text string) string {
	return goDuration.ReplaceAllStringFunc(text, func(word string) (spelled string) {
		d, _ := time.ParseDuration(word[1:]) // An overflow gives 0, which keeps the word.
		for _, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
			if d >= unit {
				spelled, d = spelled+" "+formatDuration(d), d%unit
			}
		}
		return cmp.Or(spelled, word)
	})
}

// formatSkew formats a clock offset in seconds.
func formatSkew(ahead float64) string {
	switch d := time.Duration(ahead * float64(time.Second)); {
	case d.Abs() < 100*time.Millisecond: // a busy machine shows this much as well
		return "under 100ms"
	case d < 0:
		return (-d).Round(100*time.Millisecond).String() + " behind"
	default:
		return d.Round(100*time.Millisecond).String() + " ahead"
	}
}

func size(n int) string {
	switch {
	case n == 1:
		return "1 byte"
	case n < 1<<10:
		return fmt.Sprintf("%d bytes", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}

// visible replaces the unprintable characters of s with visible symbols or escapes.
func visible(s string) string {
	var b strings.Builder
	for i, r := range s {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], "\uFFFD"):
			fmt.Fprintf(&b, "\\x%02x", s[i])
		case r < ' ':
			b.WriteRune('\u2400' + r)
		case r == '\x7f':
			b.WriteRune('\u2421')
		case !unicode.IsPrint(r):
			fmt.Fprintf(&b, "\\u%04x", r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// lastPart returns the name of a key or subfolder relative to folder.
func lastPart(folder, name string) string { return strings.TrimPrefix(name, folder) }

// isText reports whether value survives a round trip through a form. Browsers rewrite line endings.
func isText(value []byte) bool {
	return utf8.Valid(value) && !bytes.ContainsFunc(value, func(r rune) bool { return r != '\n' && r != '\t' && unicode.IsControl(r) })
}

const (
	// indent is one level of indentation, and maxIndented is the maximum size of indented JSON.
	indent      = "  "
	maxIndented = 8 * shownBytes
	// maxLines is the number of lines that diffLines compares.
	maxLines = 4000
)

// indented pretty-prints JSON. It returns "" if the value is not JSON or would grow too large, since each
// line repeats the indentation of its depth.
func indented(value []byte) string {
	if text := bytes.TrimSpace(value); len(text) == 0 || text[0] != '{' && text[0] != '[' || !fitsIndented(value) {
		return ""
	}
	var b bytes.Buffer
	if json.Indent(&b, value, "", indent) != nil {
		return ""
	}
	return b.String()
}

// fitsIndented reports whether value is certain to have at most maxIndented bytes when indented.
func fitsIndented(value []byte) bool {
	total, depth, quoted := len(value), 0, false
	for i := 0; i < len(value) && total <= maxIndented; i++ {
		switch c := value[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == ':':
			total++
		case c == '{', c == '[':
			depth++
			total += 1 + depth*len(indent)
		case c == '}', c == ']':
			depth = max(0, depth-1)
			fallthrough
		case c == ',':
			total += 1 + depth*len(indent)
		}
	}
	return total <= maxIndented
}

// dump returns a hex dump with sixteen bytes per row.
func dump(value []byte) string {
	var b strings.Builder
	for at := 0; at < len(value); at += 16 {
		row := value[at:min(at+16, len(value))]
		fmt.Fprintf(&b, "%05x  %-47s  ", at, fmt.Sprintf("% x", row))
		for _, c := range row {
			if c < ' ' || c > '~' {
				b.WriteRune('·')
			} else {
				b.WriteByte(c)
			}
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// line is one line of a diff. Other is set if the other text lacks the line.
type line struct {
	Indent, Text string
	Other        bool
}

// diffLines marks the lines of text that do not occur in other. Everything after the first maxLines lines
// becomes a single unmarked element.
func diffLines(text, other string) []line {
	var lines []line
	missing := map[string]bool{}
	for len(lines) < maxLines && text != "" {
		var l string
		l, text, _ = strings.Cut(text, "\n")
		rest := strings.TrimLeft(l, " \t")
		lines, missing[l] = append(lines, line{Indent: l[:len(l)-len(rest)], Text: rest}), true
	}
	for l := range strings.Lines(other) {
		delete(missing, strings.TrimSuffix(l, "\n"))
	}
	for i, l := range lines {
		lines[i].Other = missing[l.Indent+l.Text]
	}
	if text != "" {
		lines = append(lines, line{Text: strings.TrimSuffix(text, "\n")})
	}
	return lines
}
