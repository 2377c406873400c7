package server

import (
	"bytes"
	"cmp"
	"errors"
	"io"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// precheckBytes is how much of a snapshot is read and verified before anything is changed.
const precheckBytes = 64 << 20

// upload is a snapshot in the body of a request.
type upload struct {
	limits backend.Limits
	// tokens is set if the snapshot's records are to be restored.
	tokens bool
	// body reads the snapshot from its beginning, once check has returned.
	body io.Reader
	// arrived is set if the whole snapshot is in memory and has been verified.
	arrived bool
	// info is the snapshot's metadata, and compressedBytes estimates ringadmin.RestoreOptions.Bytes.
	info            snapfile.Info
	compressedBytes int64
	// records holds the records that read has kept, by name.
	records map[string][]byte
	// enablesACLs is set once read has seen that the snapshot's ring had ACLs.
	enablesACLs bool
}

// updatesStandby reports whether the ring stays closed after the restore.
func (u *upload) updatesStandby() bool { return u.info.Chain.Hold != "" }

func (u *upload) keepsRecords() bool { return u.tokens || u.updatesStandby() }

// mayBeProtected reports whether the snapshot's ring had ACLs, or may have had them by the part that check has not read.
func (u *upload) mayBeProtected() bool { return u.enablesACLs || !u.arrived && u.info.Records > 0 }

// check reads up to precheckBytes bytes, and returns an error if they could not be restored.
func (u *upload) check(body io.Reader) error {
	var head bytes.Buffer
	limited := &io.LimitedReader{R: body, N: precheckBytes}
	u.body = io.TeeReader(limited, &head)
	var sample sizeSample
	err := u.read(sample.add)
	u.compressedBytes = sample.extrapolate(&u.info)
	u.arrived = limited.N > 0
	if cutHere := !u.arrived && errors.Is(err, snapfile.ErrDamaged); err != nil && !cutHere {
		return backend.Errorf(backend.CodeOf(err), "", "%s; nothing was changed", wire.BackendError(err).Message)
	}
	if u.body = &head; !u.arrived {
		u.body = io.MultiReader(&head, body)
	}
	return nil
}

// read passes the snapshot's keys to take, and keeps its records.
func (u *upload) read(take func(*backend.Entry) error) error {
	u.records = map[string][]byte{}
	size := 0
	_, err := snapfile.Read(u.body, u.checkInfo, func(e *jsonl.Entry) error {
		if !e.Record {
			if err := u.limits.CheckPut(e.Key, e.Value, backend.PutOptions{ExpiresAfter: e.Expires}); err != nil {
				return backend.Errorf(backend.CodeOf(err), "", "this agent cannot store the snapshot's key %.200q: %s", e.Key, wire.BackendError(err).Message)
			}
			if e.Deleted {
				return take(&backend.Entry{Key: e.Key})
			}
			return take(&backend.Entry{Key: e.Key, Value: e.Value, Flags: e.Flags, ExpiresAfter: e.Expires})
		}
		u.enablesACLs = u.enablesACLs || acl.EnablesACLs(e.Key)
		size += len(e.Key) + len(e.Value)
		if !u.keepsRecords() {
			if size <= acl.MaxRecordsBytes && len(u.records) < acl.MaxRecords { // They tell which keys were open to anyone.
				u.records[e.Key] = e.Value
			}
			return nil
		}
		if size > acl.MaxRecordsBytes {
			return backend.Errorf(backend.TooLarge, "", "the snapshot's tokens, policies and roles take more than %d MiB", acl.MaxRecordsBytes>>20)
		}
		if err := cmp.Or(u.limits.CheckValue("", e.Value), acl.CheckRecord(e.Key, e.Value)); err != nil {
			return backend.Errorf(backend.Invalid, "", "this agent cannot store the snapshot's record %.200q: %.500s", e.Key, wire.BackendError(err).Message)
		}
		u.records[e.Key] = e.Value
		return nil
	})
	if errors.Is(err, snapfile.ErrDamaged) {
		return backend.Errorf(backend.Invalid, "", "%w", err)
	}
	return err
}

// checkInfo keeps the snapshot's metadata, and returns an error if it rules out a restore.
func (u *upload) checkInfo(i *snapfile.Info) error {
	u.info = *i
	switch {
	case i.Chain.Increment != "":
		return backend.Errorf(backend.Invalid, "", "%w", snapfile.ErrIncrement)
	case i.IsPartial():
		return backend.Errorf(backend.Invalid, "", "the snapshot has only keys that begin with %.200q", i.Prefix)
	case u.keepsRecords() && i.Records > acl.MaxRecords:
		return backend.Errorf(backend.TooLarge, "", "the snapshot has %d records of tokens, policies and roles, and the limit is %d", i.Records, acl.MaxRecords)
	case i.LongestKey > u.limits.MaxKeySize || i.LargestValue > u.limits.MaxValueSize:
		return backend.Errorf(backend.TooLarge, "", "the snapshot has keys of up to %d bytes and values of up to %d, and this agent allows %d and %d; raise max_value_size", i.LongestKey, i.LargestValue, u.limits.MaxKeySize, u.limits.MaxValueSize)
	}
	return nil
}
