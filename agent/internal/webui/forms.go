package webui

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// tinyForm is the size limit of the forms that need no token, in bytes. They cost no more than their
	// connection's buffers, so they are not charged to a budget and other uploads cannot starve them.
	tinyForm = 8 << 10
	// maxBack bounds the return URL in such a form. URL encoding can triple its size.
	maxBack = tinyForm / 4
	// smallForm is the size limit of other forms without a value, and of the fields that accompany a value.
	smallForm = 64 << 10
	// policyForm is the size limit of the form for a policy. It fits 64 KiB of rules after URL encoding.
	policyForm = 4 * smallForm
	// smallForms is the total budget for the small forms being read or processed, and valueForms is the
	// budget for forms with values. A form takes up to four times its size in memory.
	smallForms = 4 << 20
	valueForms = 32 << 20
	// maxDrain is how much of an oversized form is read and discarded, so that the browser gets to see the
	// response.
	maxDrain = 64 << 20
)

// publicForms are the forms that need no token.
var publicForms = []string{"login", "logout", "theme"}

// forms holds the memory budgets for submitted forms.
type forms struct{ small, values *formBudget }

func newForms() forms {
	return forms{newFormBudget(smallForms), newFormBudget(valueForms)}
}

// A formBudget bounds the bytes that forms hold together. If unfinished forms could take all of it, they would wait for
// each other until they time out. They get half, and no form is charged more than the other half.
type formBudget struct {
	*semaphore.Weighted
	unfinished *semaphore.Weighted
	half       int64
}

func newFormBudget(bytes int64) *formBudget {
	return &formBudget{semaphore.NewWeighted(bytes), semaphore.NewWeighted(bytes / 2), bytes / 2}
}

// shortBack returns address if it fits into a tiny form, and the start page otherwise.
func shortBack(address string) string {
	if len(address) > maxBack {
		return startPage
	}
	return address
}

var errBusy = backend.Errorf(backend.NotReady, "", "The agent is busy with other uploads, so nothing was changed. Try again.")

// receive reads a form that the caller may submit. It charges the form to a budget as its bytes arrive, and done
// releases the charge.
func (v *request) receive(name string) (done func(), err error) {
	if slices.Contains(publicForms, name) {
		if v.r.ContentLength > tinyForm {
			return nil, backend.Errorf(backend.TooLarge, "", "The form is too large: the limit is %s.", size(tinyForm))
		}
		return func() {}, v.parseForm(tinyForm)
	}
	limit, budget := int64(smallForm), v.h.forms.small
	if name == "keys" { // URL encoding can triple the size
		limit, budget = limit+3*int64(v.agent.Limits().MaxValueSize), v.h.forms.values
	}
	if name == "policies" {
		limit = policyForm
	}
	if v.r.ContentLength > limit {
		_, _ = io.CopyN(io.Discard, v.r.Body, maxDrain) // fails only if the browser has disconnected
		if name != "keys" {
			return nil, backend.Errorf(backend.TooLarge, "", "The form is too large: the limit is %s.", size(int(limit)))
		}
		return nil, backend.Errorf(backend.TooLarge, "", "The upload is too large: the limit for a value is %s.", size(v.agent.Limits().MaxValueSize))
	}
	if v.r.ContentLength > 0 {
		limit = v.r.ContentLength
	}
	body := &meteredBody{ReadCloser: v.r.Body, ctx: v.r.Context(), budget: budget, total: min(limit, budget.half)}
	defer body.finish()
	v.r.Body = body
	if err := v.parseForm(limit); err != nil {
		body.release()
		if body.exhausted {
			return nil, errBusy
		}
		return nil, err
	}
	return body.release, nil
}

// parseForm reads a form of up to limit bytes into memory.
func (v *request) parseForm(limit int64) error {
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, limit)
	err := v.r.ParseForm() // ParseMultipartForm would drop this error for a form that is not multipart
	if err == nil {
		err = v.r.ParseMultipartForm(limit)
	}
	if err != nil && !errors.Is(err, http.ErrNotMultipart) {
		return backend.Errorf(backend.Invalid, "", "The form was not received completely, so nothing was changed: %w", err)
	}
	return nil
}

// A meteredBody charges the bytes of a request body to a budget as they are read.
type meteredBody struct {
	io.ReadCloser
	ctx    context.Context
	budget *formBudget
	// total is the most that the form can be charged, and read how much of that has arrived.
	total, read int64
	// taken is how much the form holds of the budget, and unfinished how much of budget.unfinished.
	taken, unfinished int64
	// exhausted is set if a read failed because it timed out waiting for the budget.
	exhausted bool
}

func (b *meteredBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.read = min(b.read+int64(n), b.total)
	if b.read > b.taken && !b.acquire(b.read-b.taken) {
		b.exhausted = true
		return 0, errBusy
	}
	return n, err
}

// acquire charges n more bytes. If they do not fit, it waits for room for the whole form, which then needs nothing more
// to finish.
func (b *meteredBody) acquire(n int64) bool {
	if b.budget.unfinished.TryAcquire(n) {
		b.unfinished += n
		if b.budget.TryAcquire(n) {
			b.taken += n
			return true
		}
	}
	ctx, cancel := context.WithTimeout(b.ctx, apiTimeout)
	defer cancel()
	if b.budget.Acquire(ctx, b.total-b.taken) != nil {
		return false
	}
	b.taken = b.total
	b.finish()
	return true
}

// finish is called once the form needs no more of the budget.
func (b *meteredBody) finish() {
	b.budget.unfinished.Release(b.unfinished)
	b.unfinished = 0
}

func (b *meteredBody) release() { b.budget.Release(b.taken) }
