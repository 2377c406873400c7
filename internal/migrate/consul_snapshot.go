package migrate

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

const (
	// maxConsulRecords bounds the number of records of all types in a Consul snapshot.
	maxConsulRecords = 4 * MaxKeys
	// maxConsulSessions bounds the number of sessions that delete their keys. Their IDs are kept in memory.
	maxConsulSessions = 1 << 20
	// maxConsulSessionID bounds the length in bytes of a session's ID, which is a UUID.
	maxConsulSessionID = 64
)

// The record types whose content matters, and the first of the types that Consul reserves for Enterprise.
const (
	consulRegistration    = 0
	consulKey             = 2
	consulSession         = 3
	consulChunks          = 29
	consulFirstEnterprise = 64
)

// consulKinds names the record types that are only counted.
var consulKinds = map[byte]string{
	4:  "legacy ACL tokens",
	5:  "markers of deleted keys",
	6:  "network coordinates",
	7:  "prepared queries",
	9:  "autopilot settings",
	10: "network areas",
	11: "ACL bootstrap markers",
	12: "intentions",
	13: "service mesh CA records",
	14: "service mesh CA records",
	15: "service mesh CA records",
	16: "table indexes",
	17: "ACL tokens",
	19: "ACL policies",
	22: "configuration entries",
	23: "ACL roles",
	25: "ACL binding rules",
	27: "ACL auth methods",
	30: "federation states",
	31: "system metadata entries",
	32: "virtual IP addresses",
	33: "virtual IP addresses",
	34: "service names",
	35: "peerings",
	38: "peering trust bundles",
	40: "peering secrets",
	42: "resources",
}

// readConsulSnapshot reads the output of "consul snapshot save".
func readConsulSnapshot(in input, take entryFunc) error {
	return readArchive(in, "Consul", func(r *bufio.Reader) error { return readConsulState(in.path, r, take) })
}

// readConsulState reads the state.bin of a Consul snapshot: a msgpack map as the header, and then records,
// each of which is a byte for its type and one msgpack value.
func readConsulState(path string, r io.Reader, take entryFunc) error {
	c := consulState{stream: recordStream{r: r}, decoder: newRecordDecoder(), deleting: map[string]bool{}}
	if err := c.header(); err != nil {
		return fmt.Errorf("%s: the header of %s: %w; the file is truncated or damaged, or is not from Consul", path, snapshotState, err)
	}
	for n := 1; ; n++ {
		recordType, err := c.stream.nextByte()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case n > maxConsulRecords:
			return fmt.Errorf("%s has more than %d records", path, maxConsulRecords)
		}
		var e *Entry
		if err == nil {
			e, err = c.record(recordType)
		}
		if err != nil {
			return fmt.Errorf("%s: record %d of %s: %w; the file is truncated or damaged", path, n, snapshotState, err)
		}
		if len(c.deleting) > maxConsulSessions {
			return fmt.Errorf("%s has more than %d sessions that delete their keys", path, maxConsulSessions)
		}
		if err := take(e); err != nil {
			return err
		}
	}
}

type consulState struct {
	stream  recordStream
	decoder recordDecoder
	// deleting holds the IDs of the sessions whose keys are deleted when they end. Consul writes all sessions
	// before the keys.
	deleting map[string]bool
}

func (c *consulState) nextFields() (fields, error) {
	value, err := c.stream.nextValue()
	if err != nil {
		return nil, err
	}
	return c.decoder.split(value)
}

func (c *consulState) header() error {
	f, err := c.nextFields()
	if err == nil && len(f["LastIndex"]) == 0 {
		return errors.New("field LastIndex is missing")
	}
	return err
}

// record reads the value of a record.
func (c *consulState) record(recordType byte) (*Entry, error) {
	var decode func(fields) (*Entry, error)
	switch recordType {
	case consulKey:
		decode = c.key
	case consulSession:
		decode = c.session
	case consulRegistration:
		decode = c.registration
	case consulChunks:
		decode = c.chunks
	default:
		_, err := c.stream.nextValue()
		return notKey(consulKind(recordType)), err
	}
	f, err := c.nextFields()
	if err != nil {
		return nil, err
	}
	return decode(f)
}

func consulKind(recordType byte) string {
	switch kind, known := consulKinds[recordType]; {
	case known:
		return kind
	case recordType >= consulFirstEnterprise:
		return fmt.Sprintf("records of unknown type %d (Consul Enterprise)", recordType)
	}
	return fmt.Sprintf("records of unknown type %d", recordType)
}

// notKey returns the entry for a record that is only counted.
func notKey(kinds ...string) *Entry { return &Entry{notKey: true, omitted: kinds} }

func (c *consulState) key(f fields) (*Entry, error) {
	var e Entry
	var session string
	d := c.decoder
	err := cmp.Or(d.take(f, "Key", &e.Key), d.take(f, "Value", &e.Value), d.take(f, "Flags", &e.Flags), d.take(f, "Session", &session),
		d.take(f, "Partition", &e.scope.partition), d.take(f, "Namespace", &e.scope.namespace))
	switch {
	case err != nil:
		return nil, err
	case e.Key == "":
		return nil, errors.New("a key has no name")
	case session == "":
	case c.deleting[session]:
		e.skipReason = "Consul would delete it when the session that locks it ends"
	default:
		e.warning, e.omitted = "locked in Consul; imported without the lock", []string{"locks on keys"}
	}
	if e.Value == nil {
		e.Value = []byte{}
	}
	for _, index := range []string{"CreateIndex", "ModifyIndex", "LockIndex"} {
		delete(f, index) // the ring assigns its own
	}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		e.omitted = append(e.omitted, fmt.Sprintf("unknown fields %.100q of keys", name))
	}
	return &e, nil
}

func (c *consulState) session(f fields) (*Entry, error) {
	var id, behavior string
	switch err := cmp.Or(c.decoder.take(f, "ID", &id), c.decoder.take(f, "Behavior", &behavior)); {
	case err != nil:
		return nil, err
	case len(id) > maxConsulSessionID:
		return nil, fmt.Errorf("a session's ID has %d bytes", len(id))
	case behavior == "delete":
		c.deleting[id] = true
	}
	return notKey("sessions"), nil
}

// registration classifies a record of the catalog. Those of services and checks repeat their node's fields.
func (*consulState) registration(f fields) (*Entry, error) {
	switch {
	case len(f["Check"]) > 0:
		return notKey("health checks"), nil
	case len(f["Service"]) > 0:
		return notKey("services"), nil
	}
	return notKey("nodes"), nil
}

// chunks counts the parts of large writes that were not yet applied. The record is usually an empty map.
func (*consulState) chunks(f fields) (*Entry, error) {
	if len(f["ChunkMap"]) <= 1 {
		return notKey(), nil
	}
	return notKey("buffers of unfinished writes"), nil
}
