package webui

import (
	"bytes"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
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
	Filtered              bool // the token may not read every key in the folder

	Key    string
	Entry  *backend.Entry
	loaded bool   // Entry has been read
	As     string // text, json or bytes
	JSON   string
	Bytes  string
	// NoEditor says why the value cannot be edited as text, or is empty if it can.
	NoEditor string
	Cut      bool // the value is truncated
	// Draft fills the form. Echo means that the user has submitted it.
	Draft *draft
	Echo  bool

	// Ask selects the prompt to show: "delete", "folder" or "conflict".
	Ask     string
	Count   int
	Many    bool   // there are more than Count keys
	First   string // the folder's first key
	Partial bool   // the folder is partly deleted
	Existed bool   // the conflict is with a key that the user meant to create
	Stored  []line
	Yours   []line
	Saved   string // what has been saved: "value" or "options"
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
	view := &keysView{Folder: v.q.Get("under"), Key: v.q.Get("key"), As: v.q.Get("as"), Saved: v.q.Get("saved")}
	if v.q.Get("ask") == "delete" {
		view.Ask = "delete"
	}
	return v.showKeys(http.StatusOK, view)
}

// showKeys fills in the rest of view and renders it.
func (v *request) showKeys(status int, view *keysView) error {
	title := "Keys"
	view.Starts, view.After, view.Echo = v.q.Get("starts"), v.q.Get("after"), view.Draft != nil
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
	if view.Filtered, err = v.filtered(func(agent *httpapi.Client) error { return v.listNames(agent, view) }); err != nil {
		return err
	}
	if view.Key != "" && !view.loaded {
		if view.Entry, err = v.agent.Get(v.ctx, view.Key, backend.GetOptions{}); err != nil {
			return err
		}
	}
	if seen := v.q.Get("seen"); view.Ask == "delete" && view.Entry != nil && seen != "" && seen != strconv.FormatUint(view.Entry.ModifyIndex, 10) {
		view.Ask, view.Problem = "", modifiedKeyProblem // The prompt does not show the value.
	}
	view.formatValue()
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

// listNames fills in one page of the folder. The filter may also be a key's full name.
func (v *request) listNames(agent *httpapi.Client, view *keysView) error {
	page, err := agent.List(v.ctx, backend.ListQuery{Prefix: view.Folder + view.Starts, Separator: "/", After: view.After, Limit: pageNames})
	if err != nil {
		return err
	}
	if len(page.Items) == 0 && view.Folder != "" && strings.HasPrefix(view.Starts, view.Folder) {
		if page, err = agent.List(v.ctx, backend.ListQuery{Prefix: view.Starts, Separator: "/", After: view.After, Limit: pageNames}); err != nil {
			return err
		}
	}
	view.Names, view.More = page.Names(), page.More
	return nil
}

// URL returns the address of the open key, and ListURL that of its folder. Both keep the list's filter and page.
func (k *keysView) URL() string     { return k.urlWith("key", k.Key) }
func (k *keysView) ListURL() string { return k.urlWith("under", k.Folder) }

func (k *keysView) urlWith(name, value string) string {
	q := url.Values{name: {value}}
	if k.Starts != "" {
		q.Set("starts", k.Starts)
	}
	if k.After != "" {
		q.Set("after", k.After)
	}
	return "keys?" + q.Encode()
}

// Next returns the name after which the next page begins.
func (k *keysView) Next() string { return k.Names[len(k.Names)-1] }

// Left returns Count as the type that the template function grouped takes.
func (k *keysView) Left() uint64 { return uint64(k.Count) }

// formatValue prepares the entry's value for display, and the draft unless the user has submitted one.
func (k *keysView) formatValue() {
	if !k.Echo {
		k.Draft = draftOf(k.Key, k.Entry)
	}
	if k.Entry == nil {
		return
	}
	value := k.Entry.Value
	switch k.Cut = len(value) > shownBytes; {
	case k.Cut:
		value, k.NoEditor = value[:shownBytes], "The value is too large for the editor, and only its first 64 KiB are shown."
	case isText(value):
		k.JSON = indented(value)
	case isText(bytes.ReplaceAll(value, []byte("\r"), nil)):
		k.NoEditor = "The text has carriage returns, which a browser's editor would change."
	default:
		k.NoEditor = "The value is not text."
	}
	switch {
	case k.Echo && k.Draft.IsText():
		k.As = "text"
	case k.NoEditor != "" || k.As == "bytes":
		k.As, k.Bytes = "bytes", dump(value)
		if !k.Echo {
			k.Draft.source, k.Draft.value = fromKey, nil
		}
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
