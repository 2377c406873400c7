package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

const (
	// deletePage is how many keys a recursive delete lists at a time, and deleteWorkers how many it deletes
	// concurrently. A tree of several pages gets wideDeleteWorkers, which is half of what a node runs at once. A
	// smaller one is deleted key by key only because of its large values, which each delete loads.
	deletePage        = 1000
	deleteWorkers     = 16
	wideDeleteWorkers = admission.MaxConcurrent / 2
)

// kvPut handles PUT /v1/kv/KEY. It responds with true, or with false if a cas, acquire or release fails.
func (h *Handler) kvPut(key string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		q, err := wire.ParseQuery(r)
		if err != nil {
			return err
		}
		if key == "" {
			return errNoKey()
		}
		if err := q.CheckExclusive("cas", "acquire", "release"); err != nil {
			return err
		}
		opts, err := q.PutOptions()
		if err != nil {
			return err
		}
		if opts.If, err = q.Condition(); err != nil {
			return err
		}
		for name, verb := range map[string]backend.Verb{"acquire": backend.VerbLock, "release": backend.VerbUnlock} {
			if !q.Has(name) {
				continue
			}
			if err := q.CheckExclusive(name, "expires_after"); err != nil {
				return err
			}
			op := backend.TxnOp{Verb: verb, Key: key, Flags: opts.Flags, Session: q.Get(name), Fence: opts.Fence}
			return h.needs(backend.CanTransact|backend.CanKeepSessions, h.lockHandler(op))(w, r)
		}
		value, err := h.readValue(w, r, key)
		if err != nil {
			return err
		}
		opts.MayKeepIndex = mayKeepIndex(r, opts.Fence)
		index, err := h.checked.Put(r.Context(), key, value, opts)
		if err == nil {
			setChanged(w, r, index)
		}
		_, conditional := opts.If.Index()
		return writeOutcome(w, r, key, conditional, err)
	}
}

// mayKeepIndex reports whether a write is one that Consul's clients send. In Consul, a write of what a key already holds
// keeps its modify index and wakes nobody. httpapi.Client, which sends wire.HeaderKey, promises a new index instead.
func mayKeepIndex(r *http.Request, fence backend.Fence) bool {
	return r.Header.Get(wire.HeaderKey) == "" && fence == backend.Fence{}
}

// lockHandler returns the handler of a PUT that acquires or releases a lock.
func (h *Handler) lockHandler(op backend.TxnOp) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) (err error) {
		if op.Value, err = h.readValue(w, r, op.Key); err != nil {
			return err
		}
		op.MayKeepIndex = mayKeepIndex(r, op.Fence)
		res, err := h.txns().Txn(r.Context(), []backend.TxnOp{op})
		if err == nil {
			setChanged(w, r, res.Results[0].Entry.ModifyIndex)
		}
		return writeOutcome(w, r, op.Key, true, singleOpError(err))
	}
}

// singleOpError converts the error of a transaction with one operation to an error about its key.
func singleOpError(err error) error {
	var e *backend.Error
	if !errors.As(err, &e) || len(e.Ops) == 0 {
		return err
	}
	plain := *e
	plain.Ops = nil
	return &plain
}

// setChanged reports the index of a change in the response.
func setChanged(w http.ResponseWriter, r *http.Request, index uint64) {
	callerOf(r.Context()).observeIndex(index)
	w.Header().Set(wire.HeaderIndex, strconv.FormatUint(index, 10))
}

// writeOutcome writes true on success and false for a failed condition. It returns any other error.
func writeOutcome(w http.ResponseWriter, r *http.Request, key string, conditional bool, err error) error {
	if err == nil {
		return writeJSON(w, r, http.StatusOK, true)
	}
	var e *backend.Error
	if conditional && errors.As(err, &e) && e.Code == backend.Conflict {
		wire.SetErrorHeaders(w.Header(), e)
		return writeJSON(w, r, http.StatusOK, false)
	}
	return wire.ClassifyError(err, key, true)
}

// readValue reads the body of a PUT, up to the size limit of a value.
func (h *Handler) readValue(w http.ResponseWriter, r *http.Request, key string) ([]byte, error) {
	limit := h.putLimits(r.Context()).MaxValueSize
	value, over, err := readBody(w, r, int64(limit), key)
	switch {
	case over > 0:
		return nil, h.tooLarge(key, over, limit)
	case err != nil:
		return nil, err
	}
	return value, nil
}

// tooLarge returns an error that contains the phrase that each client looks for: "Value exceeds" or "is too
// large" for Vault, "too large" for Terraform, and the backend's own text for our hosts.
func (h *Handler) tooLarge(key string, size int64, limit int) error {
	name := "http_max_value_size"
	if limit != h.cfg.MaxValueSize {
		name = "max_value_size"
	}
	return backend.Errorf(backend.TooLarge, key,
		phrase.ValueTooLarge+": "+phrase.ValueExceeds+" the limit of %d bytes, a body of %d bytes or more is too large; split it, or raise %s on every member", limit, size, name)
}

// kvDelete handles DELETE /v1/kv/KEY. It responds with true, or with false if a cas fails on an existing
// key.
func (h *Handler) kvDelete(key string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		q, err := wire.ParseQuery(r)
		if err != nil {
			return err
		}
		if err := q.CheckExclusive("recurse", "cas"); err != nil {
			return err
		}
		var opts backend.DeleteOptions
		if opts.Fence, err = q.Fence(); err != nil {
			return err
		}
		if q.Has("recurse") {
			if err := h.deleteTree(r.Context(), key, opts); err != nil {
				return err
			}
			return writeJSON(w, r, http.StatusOK, true)
		}
		if key == "" {
			return errNoKey()
		}
		if opts.If, err = q.Condition(); err != nil {
			return err
		}
		err = h.checked.Delete(r.Context(), key, opts)
		var e *backend.Error
		if _, conditional := opts.If.Index(); !conditional || !errors.As(err, &e) || e.Code != backend.Conflict {
			return writeOutcome(w, r, key, false, err)
		}
		// Like Consul, respond with true if the key does not exist, so that a repeated delete does not
		// appear to fail. The headers carry the backend's conflict.
		left, err := h.checked.Get(r.Context(), key, backend.GetOptions{})
		if err != nil {
			return wire.ClassifyError(err, key, false)
		}
		wire.SetErrorHeaders(w.Header(), e)
		return writeJSON(w, r, http.StatusOK, left == nil)
	}
}

// deleteTree deletes every key under prefix. It uses one transaction if the backend supports that, and if
// the tree is small enough for a transaction and for the free disk space.
func (h *Handler) deleteTree(ctx context.Context, prefix string, opts backend.DeleteOptions) error {
	atomic, hasRoom := h.capabilities.Has(backend.CanTransact), true
	if space, ok := h.unchecked.(extension.SpaceChecker); ok && atomic {
		var err error
		hasRoom, err = space.HasRoomToRewrite(ctx, prefix)
		if err != nil {
			return wire.ClassifyError(err, prefix, false)
		}
	}
	if atomic && hasRoom {
		_, err := h.txns().Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDeleteTree, Key: prefix, Fence: opts.Fence}})
		switch {
		case err == nil:
			return nil
		case backend.CodeOf(err) != backend.TooLarge:
			return wire.ClassifyError(singleOpError(err), prefix, true)
		}
	}
	return h.deleteKeyByKey(ctx, prefix, opts, hasRoom)
}

// deleteKeyByKey deletes every key under prefix, one at a time. It is not atomic: keys that are written
// concurrently may survive, and readers may see a partly deleted tree. Without hasRoom it keeps to few
// concurrent deletes, because each takes disk space before it frees any.
func (h *Handler) deleteKeyByKey(ctx context.Context, prefix string, opts backend.DeleteOptions, hasRoom bool) error {
	deleted, workers := 0, deleteWorkers
	for after := ""; ; {
		page, err := h.checked.List(ctx, backend.ListQuery{Prefix: prefix, After: after, Limit: deletePage})
		if err != nil {
			return partialDeleteError(wire.ClassifyError(err, prefix, false), prefix, deleted)
		}
		if page.More && hasRoom {
			workers = wideDeleteWorkers
		}
		n, err := h.deleteAll(ctx, page.Names(), opts, workers)
		deleted += n
		if err != nil {
			return partialDeleteError(err, prefix, deleted)
		}
		if !page.More || len(page.Items) == 0 {
			return nil
		}
		after = page.Items[len(page.Items)-1].Name
	}
}

// deleteAll deletes keys and returns how many it deleted. After the first error it starts no further
// deletes, and waits for those in progress.
func (h *Handler) deleteAll(ctx context.Context, keys []string, opts backend.DeleteOptions, workers int) (deleted int, err error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	next := 0
	for range min(workers, len(keys)) {
		wg.Go(func() {
			for {
				mu.Lock()
				if err != nil || next == len(keys) {
					mu.Unlock()
					return
				}
				key := keys[next]
				next++
				mu.Unlock()

				failed := h.checked.Delete(ctx, key, opts)

				mu.Lock()
				if failed == nil {
					deleted++
				} else if failed = wire.ClassifyError(failed, key, true); err == nil || backend.CodeOf(failed) == backend.UnknownOutcome {
					err = failed
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return deleted, err
}

// partialDeleteError turns err into UnknownOutcome if some keys were deleted, because err would otherwise
// imply that nothing happened.
func partialDeleteError(err error, prefix string, deleted int) error {
	if deleted == 0 {
		return err
	}
	return &backend.Error{
		Code: backend.UnknownOutcome, Key: prefix, Cause: err,
		Message: fmt.Sprintf("deleted %d keys under the prefix and then failed; delete again to finish: %s", deleted, strings.TrimSpace(err.Error())),
	}
}
