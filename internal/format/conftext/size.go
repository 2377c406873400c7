package conftext

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// ErrOutOfRange is the error of ParseBytes for a well-formed size.
var ErrOutOfRange = errors.New("the size is out of range")

var (
	sizePattern = regexp.MustCompile(`^([+-]?[0-9]+(?:\.[0-9]+)?) ?([A-Za-z]*)$`)
	// ambiguousUnit matches the units that some programs take for powers of 1000, and others for powers of 1024.
	ambiguousUnit = regexp.MustCompile(`^(?i:[kmgt]b?)$`)
	// units are in lower case. Kubernetes omits the B.
	units = map[string]float64{
		"": 1, "b": 1,
		"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
		"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	}
)

// ParseBytes parses a size between lower and upper bytes, such as 4096, 512MiB, 512Mi or 1.5 GiB.
func ParseBytes(v string, lower, upper int) (int, error) {
	parts := sizePattern.FindStringSubmatch(v)
	if parts == nil {
		return 0, errors.New("write a number and a unit, such as 512KiB or 1.5GiB")
	}
	digits, suffix := parts[1], parts[2]
	unit, known := units[strings.ToLower(suffix)]
	switch {
	case ambiguousUnit.MatchString(suffix):
		return 0, fmt.Errorf("the unit %s is ambiguous; write %s%siB", suffix, digits, strings.ToUpper(suffix[:1]))
	case !known:
		return 0, errors.New("the unit must be KiB, MiB, GiB or TiB")
	case unit == 1 && strings.Contains(digits, "."):
		return 0, errors.New("a fraction needs a unit, as in 1.5GiB")
	}
	n, err := strconv.ParseFloat(digits, 64)
	if err != nil || n*unit < float64(lower) || n*unit > float64(upper) {
		return 0, ErrOutOfRange
	}
	return int(n * unit), nil
}
