package webui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// pageNames is the number of names per page.
	pageNames = 50
	// maxParts is the maximum number of breadcrumb links.
	maxParts = 32
	// shownBytes is the maximum number of bytes of a value that the UI displays.
	shownBytes = 64 << 10
	// countedKeys is the limit for counting a folder's keys before it is deleted. Up to this many are
	// deleted in one transaction.
	countedKeys = backend.MaxTxnTree
)

// keysView is a folder listing, with a key or a confirmation next to it.
type keysView struct {
	*frame
	Folder, Starts, After string
	Parts                 []part // breadcrumbs
	Names                 []string
	More                  bool

	Key    string
	Entry  *backend.Entry
	As     string // text, json or bytes
	Text   string // the editable value
	JSON   string
	Bytes  string
	IsText bool
	Cut    bool // the value is truncated
	// Version is the modify index that a save expects. Version, Flags and Lifetime come from the submitted
	// form if there is one, and from the key otherwise.
	Version, Flags, Lifetime string

	// Ask selects the prompt to show: "delete", "folder" or "conflict".
	Ask     string
	Count   int
	Many    bool   // there are more than Count keys
	First   string // the folder's first key
	Partial bool   // the folder is partly deleted
	Typed   string
	Stored  []line
	Yours   []line
	Saved   bool
	Problem string // validation error
}

type part struct{ Name, Folder string }

// partsOf returns the breadcrumbs of a folder, including the folder itself. Each link repeats the whole
// path before it, so the first breadcrumb absorbs as many levels as needed to stay within maxParts.
func partsOf(folder string) []part {
	var parts []part
	for folder = folderOf(folder); folder != ""; {
		parent := ""
		if len(parts) < maxParts-1 {
			parent = folderOf(folder[:len(folder)-1])
		}
		parts, folder = append(parts, part{folder[len(parent) : len(folder)-1], folder}), parent
	}
	slices.Reverse(parts)
	return parts
}

// folderOf returns the folder that contains key.
func folderOf(key string) string { return key[:strings.LastIndex(key, "/")+1] }

func (v *request) keys() error {
	view := &keysView{Folder: v.q.Get("under"), Starts: v.q.Get("starts"), After: v.q.Get("after"), Key: v.q.Get("key"), As: v.q.Get("as"), Ask: v.q.Get("ask"), Saved: v.q.Has("saved")}
	return v.showKeys(http.StatusOK, view)
}

// showKeys fills in the rest of view and renders it.
func (v *request) showKeys(status int, view *keysView) error {
	title := "Keys"
	if view.Key != "" {
		view.Folder, title = folderOf(view.Key), visible(view.Key)
		if strings.Contains(view.Starts, "/") { // the key was found from another folder
			view.Starts, view.After = "", ""
		}
	}
	f, err := v.frame(title, "keys")
	if err != nil {
		return err
	}
	view.frame, f.Body = f, view
	view.Parts = partsOf(view.Folder)
	page, err := v.agent.List(v.ctx, backend.ListQuery{Prefix: view.Folder + view.Starts, Separator: "/", After: view.After, Limit: pageNames})
	if err != nil {
		return err
	}
	for _, it := range page.Items {
		view.Names = append(view.Names, it.Name)
	}
	view.More = page.More
	if view.Key != "" {
		if view.Entry, err = v.agent.Get(v.ctx, view.Key, backend.GetOptions{}); err != nil {
			return err
		}
		view.formatValue()
	}
	if view.Key == "" && view.Ask == "delete" && view.Folder != "" {
		view.Ask = "folder"
		all, err := v.agent.List(v.ctx, backend.ListQuery{Prefix: view.Folder, Limit: countedKeys + 1})
		if err != nil {
			return err
		}
		view.Count, view.Many = min(len(all.Items), countedKeys), len(all.Items) > countedKeys
		if view.Count > 0 {
			view.First = all.Items[0].Name
		}
	}
	return v.render(status, "keys", f)
}

// Next returns the name after which the next page begins.
func (k *keysView) Next() string { return k.Names[len(k.Names)-1] }

// Left returns Count as the type that the template function grouped takes.
func (k *keysView) Left() uint64 { return uint64(k.Count) }

// formatValue prepares the entry's value for display.
func (k *keysView) formatValue() {
	sent := k.Version != ""
	if !sent {
		k.Version = "0"
	}
	if k.Entry == nil {
		return
	}
	value := k.Entry.Value
	if !sent {
		k.Version, k.Flags = fmt.Sprint(k.Entry.ModifyIndex), fmt.Sprint(k.Entry.Flags)
		if k.Entry.ExpiresAfter > 0 {
			k.Lifetime = k.Entry.ExpiresAfter.String()
		}
	}
	if k.Cut = len(value) > shownBytes; k.Cut {
		value = value[:shownBytes]
	}
	k.IsText = !k.Cut && isText(value)
	if k.IsText {
		k.Text, k.JSON = string(value), indented(value)
	}
	switch {
	case !k.IsText || k.As == "bytes":
		k.As, k.Bytes = "bytes", dump(value)
	case k.As == "json" && k.JSON != "":
	default:
		k.As = "text"
	}
}

func (v *request) download() error {
	key := v.q.Get("key")
	e, err := v.agent.Get(v.ctx, key, backend.GetOptions{})
	switch {
	case err != nil:
		return err
	case e == nil:
		http.NotFound(v.w, v.r)
		return nil
	}
	name := strings.TrimPrefix(key, folderOf(key))
	v.w.Header().Set("Content-Type", "application/octet-stream")
	v.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": strings.ToValidUTF8(visible(name), "_")}))
	v.send(e.Value)
	return nil
}

// submission is a value and its options, as submitted in a form.
type submission struct {
	value []byte
	opts  backend.PutOptions
}

// readSubmission parses the form. If the input is invalid, problem is a message for the user.
func (v *request) readSubmission() (t submission, problem string) {
	cas, err := strconv.ParseUint(v.r.PostFormValue("cas"), 10, 64)
	if err != nil {
		return t, "The form is missing the key's version. Open the key again."
	}
	t.opts.If = backend.IfIndex(cas)
	if flags := v.r.PostFormValue("flags"); flags != "" {
		if t.opts.Flags, err = strconv.ParseUint(flags, 10, 64); err != nil {
			return t, "Flags must be a non-negative integer."
		}
	}
	if lifetime := strings.TrimSpace(v.r.PostFormValue("lifetime")); lifetime != "" {
		if t.opts.ExpiresAfter, err = time.ParseDuration(lifetime); err != nil || t.opts.ExpiresAfter <= 0 {
			return t, "The TTL must be a duration such as 30s, 10m or 24h. Leave it empty for no expiry."
		}
	}
	// Browsers submit line endings as CRLF, but editable values contain only LF.
	t.value = []byte(strings.ReplaceAll(v.r.PostFormValue("value"), "\r\n", "\n"))
	if f, _, err := v.r.FormFile("file"); err == nil {
		defer f.Close() // read-only
		if t.value, err = io.ReadAll(f); err != nil {
			return t, "The file was not received completely."
		}
	} else if v.r.PostFormValue("by") == "file" {
		return t, "Choose a file first."
	}
	return t, ""
}

func openKey(key string) string { return "keys?" + url.Values{"key": {key}}.Encode() }

// submitKeys handles the forms of the keys view.
func (v *request) submitKeys() error {
	key, under := v.q.Get("key"), v.q.Get("under")
	if key == "" {
		key = v.r.PostFormValue("key")
	}
	switch do := v.r.PostFormValue("do"); {
	case do == "folder":
		return v.deleteFolder(under)
	case key == "":
		return v.showKeys(http.StatusBadRequest, &keysView{Folder: under, Problem: "Enter a name for the key.", Typed: v.r.PostFormValue("value")})
	case do == "delete":
		return v.delete(key)
	}
	t, problem := v.readSubmission()
	edit := func(status int, problem string) error {
		return v.showKeys(status, &keysView{
			Key: key, Ask: "edit", Typed: string(t.value), Problem: problem,
			Version: v.r.PostFormValue("cas"), Flags: v.r.PostFormValue("flags"), Lifetime: v.r.PostFormValue("lifetime"),
		})
	}
	if problem != "" {
		return edit(http.StatusBadRequest, problem)
	}
	if v.r.PostFormValue("do") == "edit" {
		return edit(http.StatusOK, "")
	}
	if v.affectsServer(activeserver.OfKey(key)) {
		return edit(http.StatusConflict, serverKeyProblem)
	}
	v.returnTo = openKey(key)
	_, err := v.agent.Put(v.ctx, key, t.value, t.opts)
	if backend.CodeOf(err) == backend.Conflict {
		return v.conflict(key, t)
	}
	if code := backend.CodeOf(err); code == backend.Invalid || code == backend.TooLarge {
		return edit(http.StatusBadRequest, err.Error())
	}
	if err != nil {
		if isText(t.value) {
			v.unsaved = &keysView{Key: key, Typed: string(t.value), Version: v.r.PostFormValue("cas"), Flags: v.r.PostFormValue("flags"), Lifetime: v.r.PostFormValue("lifetime")}
		}
		return err
	}
	return v.redirect(openKey(key) + "&saved")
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

// conflict shows the stored and the submitted value side by side, so that the user's input is not lost.
func (v *request) conflict(key string, t submission) error {
	now, err := v.agent.Get(v.ctx, key, backend.GetOptions{})
	if err != nil {
		return err
	}
	readable := func(value []byte) string {
		if !isText(value) {
			return dump(value[:min(len(value), shownBytes)])
		}
		if text := indented(value); text != "" {
			return text
		}
		return string(value)
	}
	stored := ""
	if now != nil {
		stored = readable(now.Value)
	}
	yours := readable(t.value)
	return v.showKeys(http.StatusConflict, &keysView{Key: key, Ask: "conflict", Typed: string(t.value), Stored: diffLines(stored, yours), Yours: diffLines(yours, stored), Flags: v.r.PostFormValue("flags"), Lifetime: v.r.PostFormValue("lifetime")})
}

func (v *request) delete(key string) error {
	cas, err := strconv.ParseUint(v.r.PostFormValue("cas"), 10, 64)
	if err != nil {
		return backend.Errorf(backend.Invalid, key, "the form is missing the key's version; open the key again")
	}
	if v.affectsServer(activeserver.OfKey(key)) {
		return v.showKeys(http.StatusConflict, &keysView{Key: key, Problem: serverKeyProblem})
	}
	err = v.agent.Delete(v.ctx, key, backend.DeleteOptions{If: backend.IfIndex(cas)})
	if backend.CodeOf(err) == backend.Conflict {
		return v.showKeys(http.StatusConflict, &keysView{Key: key, Problem: "The key was modified after you opened it, so it was not deleted. This is its current value."})
	}
	if err != nil {
		return err
	}
	return v.redirect("keys?" + url.Values{"under": {folderOf(key)}}.Encode())
}

func (v *request) deleteFolder(folder string) error {
	if folder == "" || v.r.PostFormValue("confirm") != folder {
		return v.showKeys(http.StatusBadRequest, &keysView{Folder: folder, Ask: "delete", Problem: fmt.Sprintf("Type %s to confirm.", visible(folder))})
	}
	if v.affectsServer(activeserver.OfTree(folder)) {
		return v.showKeys(http.StatusConflict, &keysView{Folder: folder, Problem: serverKeyProblem})
	}
	ctx, cancel := context.WithTimeout(v.ctx, apiTimeout/2) // leave time to show the progress
	defer cancel()
	err := v.agent.DeleteTree(ctx, folder)
	var e *backend.Error
	if errors.As(err, &e) && e.Code == backend.UnknownOutcome {
		ctx, cancel := context.WithTimeout(v.r.Context(), apiTimeout) // v.ctx may be about to expire
		defer cancel()
		v.ctx = ctx
		return v.showKeys(http.StatusAccepted, &keysView{Folder: folder, Ask: "delete", Partial: true})
	}
	if err != nil {
		return err
	}
	return v.redirect("keys?" + url.Values{"under": {folderOf(strings.TrimSuffix(folder, "/"))}}.Encode())
}
