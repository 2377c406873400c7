package webui

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"strconv"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/backend"
)

// submitKeys handles the forms of the keys view.
func (v *request) submitKeys() error {
	switch v.r.PostFormValue("do") {
	case "folder":
		return v.deleteFolder(v.q.Get("under"))
	case "delete":
		return v.delete(v.q.Get("key"))
	}
	d, err := v.readDraft()
	if err != nil {
		return err
	}
	v.unsaved = d
	opts, problem := d.options()
	switch {
	case problem != "":
		return v.showDraft(http.StatusBadRequest, d, problem)
	case v.r.PostFormValue("do") == "edit":
		return v.showDraft(http.StatusOK, d, "")
	case v.affectsServer(activeserver.OfKey(d.Key)):
		return v.showDraft(http.StatusConflict, d, serverKeyProblem)
	}
	return v.save(d, opts)
}

// showDraft returns the user's input in the form from which it came.
func (v *request) showDraft(status int, d *draft, problem string) error {
	view := &keysView{Key: v.q.Get("key"), Folder: v.q.Get("under"), Draft: d, Problem: problem}
	if !d.IsText() {
		view.As = "bytes"
	}
	return v.showKeys(status, view)
}

// save stores a draft if the key is still at the version on which the draft is based.
func (v *request) save(d *draft, opts backend.PutOptions) error {
	value := d.value
	if d.source == fromKey {
		now, err := v.agent.Get(v.ctx, d.Key, backend.GetOptions{})
		switch {
		case err != nil:
			return err
		case now == nil || backend.IfIndex(now.ModifyIndex) != opts.If:
			return v.conflict(d, opts)
		case hasOptions(now, opts):
			return v.showDraft(http.StatusBadRequest, d, "Choose a file, or change the flags or the TTL.")
		}
		value = now.Value
	}
	_, err := v.agent.Put(v.ctx, d.Key, value, opts)
	switch code := backend.CodeOf(err); {
	case err == nil:
		return v.showSaved(d)
	case code == backend.Conflict:
		return v.conflict(d, opts)
	case code == backend.TooLarge && d.source == fromFile: // It would not fit into the next form either.
		d.source, d.value = fromKey, nil
		fallthrough
	case code == backend.Invalid, code == backend.TooLarge:
		return v.showDraft(http.StatusBadRequest, d, capital(inputProblem(err))+".")
	}
	return err
}

func hasOptions(e *backend.Entry, opts backend.PutOptions) bool {
	return e.Flags == opts.Flags && e.ExpiresAfter == opts.ExpiresAfter
}

func (v *request) showSaved(d *draft) error {
	what := "value"
	if d.source == fromKey {
		what = "options"
	}
	return v.redirect((&keysView{Key: d.Key, Starts: v.q.Get("starts"), After: v.q.Get("after")}).URL() + "&saved=" + what)
}

// conflict shows the stored and the submitted value side by side. The draft is then based on the stored version, which
// the user has seen.
func (v *request) conflict(d *draft, opts backend.PutOptions) error {
	now, err := v.agent.Get(v.ctx, d.Key, backend.GetOptions{})
	if err != nil {
		return err
	}
	if now != nil && hasOptions(now, opts) && (d.source == fromKey || bytes.Equal(now.Value, d.value)) {
		return v.showSaved(d) // as after a double click
	}
	rebased, stored := *d, ""
	rebased.Version = "0"
	if now != nil {
		rebased.Version, stored = strconv.FormatUint(now.ModifyIndex, 10), readable(now.Value)
	}
	view := &keysView{Key: d.Key, Draft: &rebased, Entry: now, loaded: true}
	switch {
	case d.source != fromKey:
		yours := readable(d.value)
		view.Ask, view.Existed = "conflict", d.Version == "0"
		view.Stored, view.Yours = diffLines(stored, yours), diffLines(yours, stored)
	case now == nil:
		view.Draft, view.Problem = nil, "The key was deleted after you opened it, so nothing was saved."
	default:
		view.As, view.Problem = "bytes", "The key was modified after you opened it, so nothing was saved. This is its current value."
	}
	return v.showKeys(http.StatusConflict, view)
}

// readable returns a value as text whose lines can be compared.
func readable(value []byte) string {
	if !isText(value) {
		return dump(value[:min(len(value), shownBytes)])
	}
	return cmp.Or(indented(value), string(value))
}

const serverKeyProblem = "Nothing was changed, because an active Vault or OpenBao server would go on serving the old data. " +
	"Stop the servers first, or use chord-plugin kv, which makes that server step down."

// affectsServer reports whether a change is known to have keys of an active server.
func (v *request) affectsServer(change activeserver.Change) bool {
	ctx, cancel := context.WithTimeout(v.ctx, apiTimeout/4) // leave time for the change
	defer cancel()
	terms, _ := activeserver.Find(ctx, v.agent, change) // The change itself reports an unavailable ring.
	return len(terms) > 0
}
