package hostsim

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
)

const (
	// lockRetryPause is how long hosts wait after a request for the lock has failed.
	lockRetryPause = 10 * time.Second
	// longPreamble is the number of reads after which the agent checks a standby's transaction through the change feed.
	longPreamble = 32
	// maxCancelLag lets the answer to a write, or the client's next attempt, overtake the request to cancel it.
	maxCancelLag = 40 * ms
)

// A stockHost is a server on the socket. While it is active, it has a cache and keeps tables in memory.
type stockHost struct {
	*Server
	w       *socketWorld
	sql     sqlAccess
	process *process
	// agent is the last one that has started beside the host.
	agent atomic.Pointer[agent]
	// sealed keeps the host from asking for the lock.
	sealed atomic.Bool
	// groups is that table of its last term.
	groups atomic.Pointer[table]
}

// startHost starts a server beside an agent. It returns nil if the agent does not let it in.
func (w *socketWorld) startHost(a *agent) *stockHost {
	h := &stockHost{w: w, process: newProcess()}
	h.process.drains = w.oneIn(2)
	h.process.cancelLag = func() time.Duration { return w.upTo(maxCancelLag) }
	h.agent.Store(a)
	host, err := pghost.Open(context.Background(), pghost.Config{
		Product: w.product, URL: "host=/simulated", MaxConns: w.pool, Dial: h.dial,
	})
	if err != nil {
		w.failf("progress", "a server cannot start: %w", err)
		return nil
	}
	h.sql = sqlAccess{host, w.product, make(chan struct{}, max(1, w.pool-1))}
	h.Server = &Server{c: w.Cluster, name: w.nextName(), link: a.link, access: h.sql, crashed: h.process.isDead}
	w.launch(h.Server, func() {
		for wait(h.ctx, w.upTo(200*ms)) {
			if !h.sealed.Load() {
				h.serve()
			}
		}
	})
	return h
}

// dial connects to the agent that runs when the host does.
func (h *stockHost) dial(ctx context.Context) (net.Conn, error) {
	for !h.process.runs(nil) && !h.process.isDead() {
		if !wait(ctx, 50*ms) {
			return nil, ctx.Err()
		}
	}
	return h.agent.Load().socket.dial(h.process)
}

// serve is a standby until it gets the lock, and then active until a renewal fails or it steps down.
func (h *stockHost) serve() {
	c := h.c
	var clients sync.WaitGroup
	defer clients.Wait()
	h.evicted.Store(false)
	r := h.assume(&role{})
	clients.Go(r.keepQuerying)
	lock := h.sql.NewLock(lockKey, h.name)
	lost, err := lock.Lock(r.ctx)
	if err != nil {
		wait(r.ctx, c.upTo(lockRetryPause))
		r.end()
		return
	}
	r.end()
	h.background.Go(func() { <-lost }) // A renewal may be under way when the host stops.

	r = h.assume(&role{term: h.w.witness.beginTerm(h.name), lost: lost, data: newCache()})
	c.cfg.Logf("%s is active in term %d", h.name, r.term)
	if h.sql.transacts() {
		h.sql.Register(lock)
	}
	if h.sql.transacts() && cap(h.sql.permits) > 2*writers {
		h.background.Go(func() { h.straggle(r) })
	}
	clients.Go(r.keepQuerying)
	groups, mounts := h.newTable(r, groupFolder), h.newTable(r, mountFolder)
	h.groups.Store(groups)
	clients.Go(func() { groups.keepChanging(func() bool { return true }) })
	clients.Go(func() { mounts.keepChanging(h.w.mounting.Load) })
	for range writers {
		clients.Go(r.keepWriting)
	}
	select {
	case <-lost:
		wait(r.ctx, c.upTo(300*ms)) // Requests go on until the host reacts.
	case <-r.ctx.Done():
	}
	r.end()
	c.cfg.Logf("%s steps down", h.name)
	_ = lock.Unlock(context.Background()) // After an error, the lock expires.
}

// straggle keeps a transaction open until the server's next term, in which OpenBao's own check lets it commit. The
// witness judges the result.
func (h *stockHost) straggle(r *role) {
	tx, err := h.sql.begin(h.ctx, false)
	if err != nil {
		return
	}
	defer tx.Rollback(h.ctx)
	for now := r; now == r || !now.holds(); now = h.role.Load() {
		if !wait(h.ctx, pollInterval) {
			return
		}
	}
	w := &write{origin: h.name, term: r.term, sets: []int{h.c.IntN(hostKeys)}}
	err = tx.Put(keyNames[w.sets[0]], h.c.begin(w), false)
	if err == nil {
		err = tx.Commit(h.ctx)
	}
	w.markSent()
	h.c.cfg.Logf("%v, left over from term %d: %v", w, r.term, err)
}

// keepQuerying is a client that reads for as long as the role lasts. It is slower than keepReading, because a statement
// costs much more CPU time than a call.
func (r *role) keepQuerying() {
	c := r.c
	for wait(r.ctx, c.upTo(2*c.cfg.Pause)) {
		r.read(func() ([]finding, error) { return r.readKey(c.IntN(numKeys)) })
		r.read(r.readNames)
		if r.term != 0 {
			r.readCached(c.IntN(hostKeys))
		}
		if r.access.transacts() {
			r.read(func() ([]finding, error) { return r.readPiecemeal(r.term == 0 && c.oneIn(3), 6) })
		}
	}
}

// readPiecemeal reads or lists n times in a read-only transaction, and rolls it back. A host acts on each answer, so
// those before an error must form a snapshot too. At an active server without a view, each answer is one of its own.
func (r *role) readPiecemeal(long bool, n int) (found []finding, _ error) {
	c, began := r.c, time.Now()
	tx, err := r.access.begin(r.ctx, true)
	if err != nil {
		return nil, err
	}
	defer tx.Rollback(r.ctx)
	for i := 0; long && i < longPreamble && err == nil; i++ {
		_, err = tx.Get(r.ctx, fmt.Sprint(root, "missing/", i))
	}
	var pieces [][]finding
	viewless := false
	for i := 0; i < n && err == nil; i++ {
		var more []finding
		asked := time.Now()
		more, err = r.readPiece(tx)
		if i == 0 {
			viewless = r.term != 0 && time.Since(asked) > 0 // Any call of a link takes time.
		}
		found = append(found, more...)
		pieces = append(pieces, more)
	}
	if !viewless {
		pieces = [][]finding{found}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history.observe(found)
	for _, piece := range pieces {
		c.history.snapshots = append(c.history.snapshots, snapshot{r.name, began, piece, c.history.last()})
	}
	return found, err
}

// readPiece reads one key, or the names in one folder.
func (r *role) readPiece(tx transaction) ([]finding, error) {
	k := r.c.IntN(hostKeys)
	if r.c.oneIn(3) {
		ids, err := contents(tx.List(r.ctx, backend.ListQuery{Prefix: folderOf(k)}))
		if err != nil {
			return nil, err
		}
		return findings(ids, k-k%keysPerFolder, keysPerFolder), nil
	}
	e, err := tx.Get(r.ctx, keyNames[k])
	if err != nil {
		return nil, err
	}
	return []finding{{k, idOf(e)}}, nil
}
