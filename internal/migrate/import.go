package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/base/valuelimit"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// MaxKeys bounds the number of keys in one import. Each key needs its own length plus 64 bytes of memory.
const MaxKeys = 1 << 24

// maxKeyBytes bounds the total length of the keys in one import.
const maxKeyBytes = 4 << 30

// Import copies the keys of a source into a backend. Backend, Format, Path and Timeout are required.
type Import struct {
	Backend backend.Backend
	// Format is one of Readable, and Path the file or directory.
	Format, Path string
	// Content, if not nil, is read instead of a file, and Path only names it in messages. Every call must
	// return the same bytes from their beginning. VaultFile and VaultRaft do not support it.
	Content func() io.Reader
	// Strip is removed from the start of every key, which must have it. Prefix is then prepended.
	Strip, Prefix string
	// Selection restricts the import to some of the source's keys.
	Selection
	// Vault means that the keys, after Strip, are the complete storage of a Vault, from which some keys are
	// skipped. Vault's own formats imply it.
	Vault bool
	// Overwrite replaces existing keys that differ. Without it, all such keys are reported and nothing is
	// written.
	Overwrite bool
	// Others is the policy for keys under Prefix that are not in the source. The default is RefuseOthers
	// for a Vault's keys and KeepOthers otherwise.
	Others Others
	// Ahead keeps servers from starting after the import, until a move with VaultRaft has replaced what differs.
	Ahead bool
	// Missing is the number of servers without which a move may finish.
	Missing int
	// AcceptMinority lets those be half of the servers, or more.
	AcceptMinority bool
	// Waiting, if not nil, is called when a move has to wait for further servers, or for the import of a newer one.
	Waiting func(v *Move, isComplete bool)
	// DryRun writes nothing.
	DryRun bool
	// Compare writes nothing either, and fails unless the backend has exactly the keys of the source.
	Compare bool
	// Timeout is the timeout for one write or one page.
	Timeout time.Duration
	// Show, if not nil, receives progress updates from a single goroutine.
	Show func(Progress)
	// Confirm, if not nil, is called once before the first change, and cancels the import by returning an error.
	// changes reports whether a key under a prefix is about to be written or deleted.
	Confirm func(ctx context.Context, changes func(prefix string) bool) error
	// CheckServer, if not nil, is called once a Vault's keys have been read, and cancels the import by returning an error.
	CheckServer func(context.Context, hostkeys.Traits) error
	// Filtered, if not nil, reports whether the backend's listings may have left out keys that may not be read.
	Filtered func() bool

	from   *source
	items  []item
	report *ImportReport
	// outcomes has an element for each item once the writes have begun.
	outcomes []Outcome
	// extras are the keys to delete.
	extras []extraKey
	// index is the Raft index of the directory that a move imports.
	index uint64
	// resumed is set if a move replaces the keys of earlier imports, which are noted in order. foreign is then the policy
	// for all other extra keys, and refusedForeign has those that it refuses.
	resumed        bool
	noted          []nameHash
	foreign        Others
	refusedForeign Problems
	// limit is MaxKeys, except in tests.
	limit int
}

// item is a key of the source.
type item struct {
	key string
	sum checksum
	// index is the key's modify index in the backend, or 0 if the key does not exist there.
	index uint64
	// line is the key's line in a text source.
	line uint32
	// equal means that the backend already has the same entry.
	equal bool
	// held means that a session holds the key in the backend.
	held bool
	// existed means that the backend had the key before the import, and denied that it may not be read there.
	existed, denied bool
}

// action returns what a write of the item does.
func (it *item) action() Action {
	if it.existed {
		return Overwrite
	}
	return Create
}

// Run performs the import. The report is never nil. If there are problems with keys, the report lists them
// and the error gives their number. Run can be repeated after any error.
func (m *Import) Run(ctx context.Context) (*ImportReport, error) {
	m.DryRun = m.DryRun || m.Compare
	f, err := formatOf(m.Format)
	if err != nil {
		return &ImportReport{Format: m.Format, Path: m.Path, DryRun: m.DryRun}, err
	}
	if m.Format == VaultRaft {
		return m.move(ctx, f)
	}
	return m.runAll(ctx, f)
}

func (m *Import) runAll(ctx context.Context, f format) (*ImportReport, error) {
	if m.Compare {
		return m.run(ctx, f, m.read, m.checkServer, m.requireEqual)
	}
	if m.Format == VaultRaft { // A server that is waiting for the keyring must not find revoked tokens beside it.
		return m.run(ctx, f, m.resume, m.read, m.checkServer, m.plan, m.confirm,
			m.note, m.mark, m.deleteOthers, m.write, m.verify, m.checkNewest, m.unmark)
	}
	return m.run(ctx, f, m.resume, m.read, m.checkServer, m.plan, m.confirm, m.note, m.mark, m.write, m.deleteOthers, m.verify, m.unmark)
}

// run prepares the source, and takes the steps in order.
func (m *Import) run(ctx context.Context, f format, steps ...func(context.Context) error) (*ImportReport, error) {
	m.items, m.outcomes, m.extras = nil, nil, nil
	m.report = &ImportReport{Format: m.Format, Path: m.Path, DryRun: m.DryRun}
	if m.Show == nil {
		m.Show = func(Progress) {}
	}
	if m.limit == 0 {
		m.limit = MaxKeys
	}
	if m.scope() != (scope{}) && m.Format != ConsulSnapshot {
		return m.report, fmt.Errorf("-namespace and -partition apply only to %s", ConsulSnapshot)
	}
	f.vault = f.vault || m.Vault
	m.from = &source{format: f, input: input{m.Path, m.Content}, strip: m.Strip, prefix: m.Prefix, Selection: m.Selection, leftOut: func(key, why string) {
		m.report.LeftOut.add(key, why)
	}}
	m.from.withoutKeyring = m.Ahead
	if m.Others == "" {
		m.Others = KeepOthers
		if f.vault {
			m.Others = RefuseOthers
		}
	}
	valuelimit.Lift(m.Backend)
	if err := checkReachable(ctx, m.Backend, m.Timeout); err != nil {
		return m.report, err
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			if !m.DryRun {
				m.account()
			}
			return m.report, interrupted(ctx, err)
		}
	}
	return m.report, nil
}

// interrupted labels err as an interruption if ctx has ended.
func interrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted: %w", err)
	}
	return err
}

// read makes the first pass over the source, and checks everything that needs no request to the backend.
func (m *Import) read(ctx context.Context) error {
	limits := m.Backend.Limits()
	canExpire := backend.CapabilitiesOf(m.Backend).Has(backend.CanExpire)
	var keyBytes int64
	err := m.from.each(ctx, func(e *Entry) error {
		if m.report.Keys == m.limit {
			return fmt.Errorf("%s has more than %d keys; import it in parts", m.Path, m.limit)
		}
		if keyBytes += int64(len(e.Key)); keyBytes > maxKeyBytes {
			return fmt.Errorf("the key names in %s take more than %d GiB; import it in parts", m.Path, maxKeyBytes>>30)
		}
		if len(e.Value) > limits.MaxValueSize && limits.CheckKey(e.Key) == nil {
			m.refuse(e, backend.Errorf(backend.TooLarge, e.Key, phrase.ValueTooLarge+": "+
				"it has %d bytes and the agent's limit is %d; raise max_value_size on every member if that is the limit. "+
				"Otherwise use -data-dir or a token with operator:write",
				len(e.Value), limits.MaxValueSize))
		} else if err := limits.CheckPut(e.Key, e.Value, backend.PutOptions{ExpiresAfter: e.Expires}); err != nil {
			m.refuse(e, err)
		} else if e.Expires > 0 && !canExpire {
			m.report.Refused.addAt(e.line, e.Key, fmt.Sprintf("has a TTL of %v, but this backend does not support expiry", e.Expires))
		}
		if e.warning != "" {
			m.report.Doubtful.add(e.Key, e.warning)
		}
		if limits.CheckKey(e.Key) == nil { // an invalid key can be as large as a value
			m.items = append(m.items, item{key: e.Key, sum: e.sum(), line: uint32(e.line)})
		}
		m.report.Keys++
		m.report.Bytes += int64(len(e.Value))
		m.Show(Progress{Doing: "read", Keys: m.report.Keys, Bytes: m.report.Bytes})
		return nil
	})
	if err != nil {
		return err
	}
	if m.Format == VaultSnapshot {
		m.report.Saved = savedAt(m.from.input)
	}
	if len(m.from.omitted) > 0 {
		m.report.NotImported = m.from.omitted
	}
	switch {
	case m.report.Keys > 0:
	case len(m.from.omitted) > 0:
		return fmt.Errorf("%s has no keys to import (%s; skipped keys: %d)", m.Path, m.from.omitted, m.report.LeftOut.Count)
	case m.Format == ConsulExport:
		return fmt.Errorf("%s contains no keys; consul kv export omits keys that its token cannot read", m.Path)
	case m.Format == ConsulSnapshot:
		return fmt.Errorf("%s has no keys to import", m.Path)
	}
	slices.SortFunc(m.items, func(a, b item) int {
		return cmp.Or(strings.Compare(a.key, b.key), cmp.Compare(a.line, b.line))
	})
	for i := 1; i < len(m.items); i++ {
		if m.items[i].key == m.items[i-1].key {
			m.report.Refused.addAt(int(m.items[i].line), m.items[i].key, "appears more than once in the source")
		}
	}
	if n := m.report.Refused.Count; n > 0 {
		return fmt.Errorf("%d of %s cannot be stored; nothing was written", n, countKeys(m.report.Keys))
	}
	return nil
}

// refuse records an error about a key, without repeating the key in the message.
func (m *Import) refuse(entry *Entry, err error) {
	what := err.Error()
	if e := (*backend.Error)(nil); errors.As(err, &e) {
		what = e.Message
	}
	m.report.Refused.addAt(entry.line, entry.Key, what)
}

// checkServer calls CheckServer.
func (m *Import) checkServer(ctx context.Context) error {
	if m.CheckServer == nil || !m.from.vault {
		return nil
	}
	var traits hostkeys.Traits
	for i := range m.items {
		traits.Add(strings.TrimPrefix(m.items[i].key, m.Prefix))
	}
	return m.CheckServer(ctx, traits)
}

// plan compares the source with the backend.
func (m *Import) plan(ctx context.Context) error {
	stored, err := m.survey(ctx)
	if err != nil {
		return err
	}
	if err := m.refuseDenied(); err != nil {
		return err
	}
	differ := 0
	for i := range m.items {
		switch it := &m.items[i]; {
		case it.equal:
			m.report.Present++
		case it.index == 0:
			m.report.Written++
		case m.Overwrite:
			m.report.Written++
			m.report.Overwritten++
		default:
			differ++
			m.report.Refused.add(it.key, "already exists and differs")
		}
	}
	if err := m.planOthers(ctx); err != nil {
		return err
	}
	if n := m.report.Refused.Count; n > 0 {
		m.report.Written, m.report.Deleted = 0, 0
		if m.isMove() && !m.resumed {
			return fmt.Errorf("%w. %s", refusedError(len(m.items), differ, n-differ), usedRingAdvice)
		}
		return refusedError(len(m.items), differ, n-differ)
	}
	if m.report.Present == len(m.items) && m.report.Deleted == 0 {
		m.report.Verified, m.report.SHA256 = true, stored.text()
	}
	return nil
}

// confirm calls Confirm, unless nothing is going to change.
func (m *Import) confirm(ctx context.Context) error {
	if m.Confirm == nil || m.DryRun || !m.changes("") {
		return nil
	}
	return m.Confirm(ctx, m.changes)
}

// changes reports whether the plan writes or deletes a key under prefix.
func (m *Import) changes(prefix string) bool {
	written := func(it item) bool { return !it.equal && strings.HasPrefix(it.key, prefix) }
	deleted := func(extra extraKey) bool { return strings.HasPrefix(extra.key, prefix) }
	return slices.ContainsFunc(m.items, written) || slices.ContainsFunc(m.extras, deleted)
}

const usedRingAdvice = "No move is under way, so servers may have used the ring since an earlier one. " +
	"Only if it has nothing but a rehearsal, add -overwrite -others delete"

// refusedError returns the error for an import that is refused because keys differ or the backend has extra
// keys.
func refusedError(all, differ, others int) error {
	var why []string
	if differ > 0 {
		why = append(why, fmt.Sprintf("%d of %s already exist and differ (see -overwrite)", differ, countKeys(all)))
	}
	if others > 0 {
		why = append(why, fmt.Sprintf("the destination has %s not in the source (see -others)", countKeys(others)))
	}
	return fmt.Errorf("%s; nothing was written", strings.Join(why, ", and "))
}

// survey makes the first comparison. A filtered listing does not tell a missing key from one that may not be read,
// so it then asks for each of those keys.
func (m *Import) survey(ctx context.Context) (*digest, error) {
	stored, err := m.compare(ctx, "compared", m.noteExtra)
	for i := range m.items {
		m.items[i].existed = m.items[i].index != 0
	}
	if err != nil || m.Filtered == nil || !m.Filtered() {
		return stored, err
	}
	ask := func(ctx context.Context, it *item) error {
		_, err := m.get(ctx, it.key)
		it.denied = backend.CodeOf(err) == backend.Unauthorized
		if it.denied {
			return nil
		}
		return err
	}
	_, err = runWorkers(ctx, len(m.items), ask, func(ctx context.Context, jobs chan<- *item, _ func() int) error {
		for i := range m.items {
			if m.items[i].existed {
				continue
			}
			select {
			case jobs <- &m.items[i]:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			m.Show(Progress{Doing: "compared", Keys: i, Of: len(m.items)})
		}
		return nil
	})
	return stored, err
}

// refuseDenied returns an error if some keys may not be read, and therefore not be written either.
func (m *Import) refuseDenied() error {
	for i := range m.items {
		if m.items[i].denied {
			m.report.Refused.add(m.items[i].key, "the token may not read it")
		}
	}
	if n := m.report.Refused.Count; n > 0 {
		return backend.Errorf(backend.Unauthorized, "",
			"Permission denied: the token may not read %d of %s; nothing was written", n, countKeys(len(m.items)))
	}
	return nil
}

// compare reads the backend's entries for the items, and returns their digest. Unless extra keys may stay, the same
// listing passes those to extra, because a move's outage consists mostly of listings.
func (m *Import) compare(ctx context.Context, doing string, extra func(*backend.ListItem) error) (*digest, error) {
	stored, q := newDigest(), m.scopeQuery()
	q.Values = true
	if m.Others == KeepOthers {
		if len(m.items) == 0 {
			return stored, nil
		}
		q.Prefix = commonPrefix(m.items[0].key, m.items[len(m.items)-1].key)
	}
	for i := range m.items {
		m.items[i].index, m.items[i].equal = 0, false
	}
	next := 0
	nextWanted := func() string {
		if m.Others != KeepOthers || next == len(m.items) {
			return ""
		}
		return m.items[next].key
	}
	_, err := walkSkipping(ctx, m.Backend, m.Timeout, q, nextWanted, func(of *backend.ListItem) error {
		for next < len(m.items) && m.items[next].key < of.Name {
			next++
		}
		m.Show(Progress{Doing: doing, Keys: next, Of: len(m.items)})
		switch {
		case next < len(m.items) && m.items[next].key == of.Name:
			it, got := &m.items[next], fromBackend(of.Entry).sum()
			stored.add(got)
			it.index, it.equal, it.held = of.Entry.ModifyIndex, got == it.sum, of.Entry.Session != ""
		case m.Others == KeepOthers && next == len(m.items):
			return errStopWalk
		case m.Others != KeepOthers && m.isExtra(of.Name):
			return extra(of)
		}
		return nil
	})
	return stored, err
}

// commonPrefix returns the longest common prefix of two keys that ends on a character boundary.
func commonPrefix(a, b string) string {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	for n > 0 && n < len(a) && !utf8.RuneStart(a[n]) {
		n--
	}
	return a[:n]
}

// verify reads back what was written.
func (m *Import) verify(ctx context.Context) error {
	if m.DryRun || m.report.Verified {
		return nil
	}
	want := newDigest()
	for i := range m.items {
		want.add(m.items[i].sum)
	}
	came := 0
	got, err := m.compare(ctx, "verified", func(it *backend.ListItem) error {
		came++
		m.report.Refused.add(it.Name, "not in the source, and appeared during the import")
		return nil
	})
	if err != nil {
		return fmt.Errorf("all keys were written, but could not be read back: %w", err)
	}
	for i := range m.items {
		switch it := &m.items[i]; {
		case it.equal:
		case it.index == 0:
			m.report.Refused.add(it.key, "was written but is missing")
		default:
			m.report.Refused.add(it.key, "was written but now differs")
		}
	}
	m.report.SHA256 = got.text()
	if got.keys != want.keys || got.text() != want.text() {
		return fmt.Errorf("verification failed: read back %s of %d with SHA-256 %s, but the source has %s; another client is writing here, or keys expired", countKeys(got.keys), want.keys, got.text(), want.text())
	}
	if came > 0 {
		return fmt.Errorf("%s not in the source appeared during the import: another client is writing here", countKeys(came))
	}
	m.report.Verified = true
	return nil
}

// countKeys formats a number of keys, such as "1 key" or "2 keys".
func countKeys(n int) string {
	if n == 1 {
		return "1 key"
	}
	return fmt.Sprintf("%d keys", n)
}
