// Package page writes the results of a suite into a Markdown page, and describes what they were measured on.
package page

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
)

// SectionEnd is the marker line that ends a generated part of a page.
const SectionEnd = "<!-- to here -->\n"

// Section is a generated part of a page.
type Section struct {
	// Start is the marker line that precedes Text.
	Start, Text string
	// Optional allows the page to lack the section.
	Optional bool
}

// render returns the page at path with its sections replaced.
func render(path string, sections ...Section) (string, error) {
	old, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	page := string(old)
	for _, s := range sections {
		before, rest, hasStart := strings.Cut(page, s.Start)
		_, after, hasEnd := strings.Cut(rest, SectionEnd)
		if hasStart && hasEnd {
			page = before + s.Start + s.Text + "\n" + SectionEnd + after
		} else if !s.Optional {
			return "", fmt.Errorf("%s lacks the marker lines %q and %q", path, strings.TrimSpace(s.Start), strings.TrimSpace(SectionEnd))
		}
	}
	return page, nil
}

// Check returns an error unless the page at path has a section that begins with the marker line start.
func Check(path, start string) error {
	_, err := render(path, Section{Start: start})
	return err
}

// Update replaces sections of the page at path.
func Update(path string, sections ...Section) error {
	page, err := render(path, sections...)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(page), 0o644)
}

// Version returns the version of a module that this program was built with.
func Version(module string) string {
	info, _ := debug.ReadBuildInfo()
	for _, m := range info.Deps {
		if m.Path == module {
			return m.Version
		}
	}
	return "(unknown version)"
}

// Machine describes the hardware and its current load.
func Machine() (string, error) {
	var s syscall.Sysinfo_t
	if err := syscall.Sysinfo(&s); err != nil {
		return "", err
	}
	const loadUnit = 1 << 16 // sysinfo(2)
	return fmt.Sprintf("on %d cores with %d GiB of memory, %s; load average before the run: %.1f",
		runtime.NumCPU(), uint64(s.Totalram)*uint64(s.Unit)>>30, runtime.GOOS+"/"+runtime.GOARCH, float64(s.Loads[0])/loadUnit), nil
}
