package standby

import (
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

const (
	// Updating precedes the name of a restore that will leave a standby. That name begins with its time.
	Updating = "standby update "
	holding  = "standby at "
	// MaxAge is the age of its point at which a standby reports that it is behind.
	MaxAge = 30 * time.Minute
	// maxOf keeps a name within ring.MaxName.
	maxOf = 60
)

// Name returns the name of a standby that holds a point.
func Name(s ringadmin.StandbyStatus) string {
	if len(s.Of) > maxOf {
		s.Of, _, _ = strings.Cut(s.Of, "-")
	}
	return holding + s.Time.UTC().Format(time.RFC3339Nano) + " " + s.Point + " " + s.Of
}

// Parse returns the state that a name stands for, or nil if the ring is no standby.
func Parse(name string) *ringadmin.StandbyStatus {
	if restore, ok := strings.CutPrefix(name, Updating); ok {
		stamp, _, _ := strings.Cut(restore, " ")
		began, _ := time.Parse(time.RFC3339, stamp) // An update of unknown age counts as old.
		return &ringadmin.StandbyStatus{Time: began}
	}
	rest, ok := strings.CutPrefix(name, holding)
	fields := strings.SplitN(rest, " ", 3)
	if !ok || len(fields) != 3 {
		return nil
	}
	at, err := time.Parse(time.RFC3339Nano, fields[0])
	if err != nil {
		return nil
	}
	return &ringadmin.StandbyStatus{Time: at, Point: fields[1], Of: fields[2]}
}

// PointOf returns the point that a ring with that name holds, or "".
func PointOf(name string) string {
	if s := Parse(name); s != nil {
		return s.Point
	}
	return ""
}

// Describe describes a standby in a few words.
func Describe(s *ringadmin.StandbyStatus) string {
	at := s.Time.UTC().Format(time.DateTime) + " UTC"
	switch {
	case s.Point == "":
		return "standby, being updated since " + at
	case s.Of == "":
		return "standby at " + at
	}
	return "standby of " + s.Of + " at " + at
}
