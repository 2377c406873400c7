package pgsocket

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/extension"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// An oid identifies one of PostgreSQL's types.
type oid = uint32

const (
	noRows    oid = 0
	typeBytes oid = 17
	typeInt   oid = 20
	// typeText also serves for the results that hosts scan into a number or a Boolean.
	typeText oid = 25
)

// A statement is what the agent does for one of the constants of package hostsql.
type statement struct {
	params []oid
	// column is the type of the result's only column, or noRows.
	column oid
	// run returns the whole result. Hosts take an error after the first row for the end of a listing.
	run func(c *conn, ctx context.Context, a args) (result, error)
}

// A result is the answer to a statement. The tag is empty for an empty query.
type result struct {
	tag  string
	rows [][]byte
}

// args are a statement's parameters. Integers are decimal.
type args [][]byte

// text returns a parameter, or "" if the statement has fewer.
func (a args) text(i int) string {
	if i >= len(a) {
		return ""
	}
	return string(a[i])
}

// key joins the path in parameter i and the name that follows it.
func (a args) key(i int) string { return a.folder(i) + a.text(i+1) }

// folder returns the prefix of the keys in the path in parameter i.
func (a args) folder(i int) string { return strings.TrimPrefix(a.text(i), "/") }

var (
	oneText    = []oid{typeText}
	twoTexts   = []oid{typeText, typeText}
	threeTexts = []oid{typeText, typeText, typeText}
	lockParams = []oid{typeText, typeText, typeText, typeInt}

	checkVersion = &statement{nil, typeText, constant(selected([]byte("true")))}
	ping         = &statement{nil, noRows, constant(result{})}
	createSchema = &statement{nil, noRows, constant(result{tag: "CREATE"})}
	// cockroachStart differs from createSchema only in its address, by which it is known as the first of a process.
	cockroachStart = &statement{nil, noRows, createSchema.run}
)

// statements has all that hosts send. Package hostsql says which versions send each, and what its parameters are.
var statements = map[string]*statement{
	hostsql.CheckVersion: checkVersion,
	hostsql.Ping:         ping,
	hostsql.OldPing:      ping,

	hostsql.Get:          {twoTexts, typeBytes, (*conn).get},
	hostsql.Put:          {[]oid{typeText, typeText, typeText, typeBytes}, noRows, (*conn).put},
	hostsql.Delete:       {twoTexts, noRows, (*conn).delete},
	hostsql.ListUnsorted: {oneText, typeText, (*conn).list},
	hostsql.List:         {oneText, typeText, (*conn).list},
	hostsql.ListAfter:    {twoTexts, typeText, (*conn).list},
	hostsql.ListPage:     {[]oid{typeText, typeText, typeInt}, typeText, (*conn).list},

	hostsql.Begin:         {nil, noRows, begin(false)},
	hostsql.BeginReadOnly: {nil, noRows, begin(true)},
	hostsql.Commit:        {nil, noRows, (*conn).commit},
	hostsql.Rollback:      {nil, noRows, (*conn).rollback},

	hostsql.AcquireOrRenew: {lockParams, noRows, acquire(true)},
	hostsql.Acquire:        {lockParams, noRows, acquire(false)},
	hostsql.Renew:          {lockParams, noRows, (*conn).renewLock},
	hostsql.CheckLock:      {threeTexts, typeText, (*conn).checkLock},
	hostsql.LockValue:      {oneText, typeText, (*conn).lockValue},
	hostsql.Unlock:         {twoTexts, noRows, (*conn).unlock},
	hostsql.LogPosition:    {nil, typeText, (*conn).logPosition},
	hostsql.OldLogPosition: {nil, typeText, (*conn).logPosition},

	hostsql.CreateKeys:     createSchema,
	hostsql.CreateIndex:    createSchema,
	hostsql.CreateLocks:    createSchema,
	hostsql.OldCreateKeys:  createSchema,
	hostsql.OldCreateIndex: createSchema,
	hostsql.OldCreateLocks: createSchema,

	hostsql.CockroachCreateKeys:  cockroachStart,
	hostsql.CockroachCreateLocks: createSchema,

	hostsql.CockroachGet:    {oneText, typeBytes, (*conn).cockroachGet},
	hostsql.CockroachPut:    {[]oid{typeText, typeBytes}, noRows, (*conn).cockroachPut},
	hostsql.CockroachDelete: {oneText, noRows, (*conn).cockroachDelete},
	hostsql.CockroachList:   {oneText, typeText, (*conn).cockroachList},

	hostsql.CockroachAcquireOrRenew: {[]oid{typeText, typeText, typeText, typeText}, noRows, acquire(true)},
	hostsql.CockroachLockValue:      {oneText, typeText, (*conn).lockValue},
	hostsql.CockroachUnlock:         {oneText, noRows, (*conn).cockroachUnlock},
}

func constant(r result) func(*conn, context.Context, args) (result, error) {
	return func(*conn, context.Context, args) (result, error) { return r, nil }
}

func selected(rows ...[]byte) result { return result{"SELECT " + strconv.Itoa(len(rows)), rows} }

// affected returns the result of a command that changes one row or none.
func affected(command string, one bool) result {
	if one {
		return result{tag: command + " 1"}
	}
	return result{tag: command + " 0"}
}

// insert begins the tag of an INSERT, whose first number is always 0.
const insert = "INSERT 0"

// committed is the tag of a commit.
const committed = "COMMIT"

func (c *conn) get(ctx context.Context, a args) (result, error) {
	key := a.key(0)
	if err := c.term.checkLeaseRead(key); err != nil {
		return result{}, err
	}
	return c.getKey(ctx, key)
}

func (c *conn) getKey(ctx context.Context, key string) (result, error) {
	if key == hostkeys.ShortLock { // operator migrate skips a key that has no value.
		return selected(), nil
	}
	c.term.noteRead(key)
	reply, err := c.read(ctx, extension.StandbyRead{Key: key})
	if err != nil || !reply.Found {
		return selected(), err
	}
	return selected(reply.Value), c.host.checkUnseal(key)
}

func (c *conn) list(ctx context.Context, a args) (result, error) {
	folder := a.folder(0)
	if err := c.term.checkLeaseRead(folder); err != nil {
		return result{}, err
	}
	c.host.noteListing(folder)
	limit, _ := strconv.Atoi(a.text(2)) // It is 0 if the statement has none.
	names, err := c.names(ctx, folder, a.text(1), limit)
	rows := make([][]byte, len(names))
	for i, name := range names {
		rows[i] = []byte(name)
	}
	return selected(rows...), err
}

func (c *conn) names(ctx context.Context, prefix, after string, limit int) (names []string, _ error) {
	defer func() { c.term.noteListing(prefix, after == "", len(names)) }()
	reply, err := c.read(ctx, extension.StandbyRead{Key: prefix, List: true, After: after, Limit: limit})
	if err != nil {
		return nil, err
	}
	return reply.Names, nil
}

func (c *conn) put(ctx context.Context, a args) (result, error) {
	r, key, value := affected(insert, true), a.key(1), a[3]
	c.host.noteWrite(key)
	if c.tx != nil {
		return r, c.putInTx(ctx, r, key, value)
	}
	c.noteKey(key)
	err := c.write(r, func(ctx context.Context) error { return c.host.store.Put(ctx, key, value, false) })
	c.term.delayFailure(c.wanted, key, err)
	return r, c.host.explainWrite(key, err)
}

// putInTx stores a new key or salt at once. The host then never uses one that is not stored, and a client whose first
// request creates it can hang up at any moment.
func (c *conn) putInTx(ctx context.Context, r result, key string, value []byte) error {
	c.txWrote = true
	if err := c.tx.Put(key, value, false); err != nil {
		return err // The host does not act on it.
	}
	if holds(storeNewKey) {
		if creation := c.tx.SplitOffNewKey(ctx, key); creation != nil {
			return c.write(r, creation.Commit)
		}
	}
	c.noteKey(key)
	return nil
}

func (c *conn) delete(_ context.Context, a args) (result, error) {
	r, key := affected("DELETE", true), a.key(0)
	c.noteKey(key)
	if c.tx != nil {
		c.txWrote = true
		return r, c.tx.Delete(key, false)
	}
	return r, c.write(r, func(ctx context.Context) error { return c.host.store.Delete(ctx, key, false) })
}

func begin(readOnly bool) func(*conn, context.Context, args) (result, error) {
	return func(c *conn, _ context.Context, _ args) (result, error) {
		if c.tx != nil {
			return result{}, errors.New("a transaction is already open")
		}
		if !readOnly && c.term.servesDiverged() && holds(refuseDiverged) {
			return result{}, errDeposed // This keeps OpenBao from encrypting with a transit key that is not stored.
		}
		c.tx, c.txBegan, c.txWrote = c.host.store.BeginSnapshot(readOnly), time.Now(), false
		c.occupied.Store(true)
		return result{tag: "BEGIN"}, nil
	}
}

func (c *conn) commit(context.Context, args) (result, error) {
	defer c.endTx()
	r := result{tag: committed}
	if c.tx == nil || !c.txWrote {
		return r, nil
	}
	if c.standbyTx.isRelayed() { // The commit could not validate those reads.
		return r, errRelayedWrite
	}
	return r, c.write(r, c.tx.Commit)
}

func (c *conn) rollback(context.Context, args) (result, error) {
	c.endTx()
	return result{tag: "ROLLBACK"}, nil
}

// endTx rolls the connection's transaction back, unless there is none or it has been committed.
func (c *conn) endTx() {
	if c.tx != nil {
		_ = c.tx.Rollback(c.ctx) // It has no effect in any case.
	}
	if c.standbyTx.id != 0 {
		c.host.standby.noteEnded(c.standbyTx.id)
	}
	c.tx, c.standbyTx = nil, standbyTx{}
	c.occupied.Store(false)
}

func acquire(mayRenew bool) func(*conn, context.Context, args) (result, error) {
	return func(c *conn, ctx context.Context, a args) (result, error) {
		return affected(insert, c.acquire(ctx, a.text(0), a.text(1), a.text(2), mayRenew)), nil
	}
}

func (c *conn) renewLock(ctx context.Context, a args) (result, error) {
	return affected("UPDATE", c.renew(ctx, a.text(0))), nil
}

// checkLock needs no round trip, because the write that follows carries the fence.
func (c *conn) checkLock(_ context.Context, a args) (result, error) {
	claim := c.host.grantee(a.text(0))
	if claim == nil || claim.held.Err() != nil && holds(checkHeld) {
		return result{}, errDeposed
	}
	return selected([]byte("1")), nil
}

func (c *conn) lockValue(_ context.Context, a args) (result, error) {
	c.host.noteOutage()
	held, value, err := c.host.store.NewLock(a.text(0), "").Value()
	if err != nil {
		return result{}, err
	}
	if a.text(0) == hostkeys.ActiveLock {
		c.host.standby.noteTold(value)
	}
	if !held {
		return selected(), nil
	}
	return selected([]byte(value)), nil
}

func (c *conn) unlock(ctx context.Context, a args) (result, error) {
	c.host.unlock(ctx, a.text(0))
	return affected("DELETE", true), nil
}
