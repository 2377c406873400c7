package webui

import (
	"bytes"
	"html"
	"mime/multipart"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

var (
	formAction = regexp.MustCompile(`<form method="post"[^>]* action="(keys[^"]*)"`)
	formInput  = regexp.MustCompile(`<input (?:type="hidden" )?name="(\w+)" value="([^"]*)"`)
)

// submit sends the page's form for a key, with some fields replaced. file is nil unless one is chosen.
func (b *browser) submit(page string, want int, file []byte, fields ...string) string {
	b.t.Helper()
	at := formAction.FindStringSubmatchIndex(page)
	require.NotNil(b.t, at, page)
	form, _, _ := strings.Cut(page[at[0]:], "</form>")
	values := map[string]string{"do": "save"}
	for _, m := range formInput.FindAllStringSubmatch(form, -1) {
		values[m[1]] = html.UnescapeString(m[2])
	}
	if strings.Contains(form, "<textarea") {
		values["value"] = capture(b.t, `(?s)<textarea[^>]*>\n(.*)</textarea>`, form)
	}
	for i := 0; i < len(fields); i += 2 {
		values[fields[i]] = fields[i+1]
	}
	var body bytes.Buffer
	w := multipart.NewWriter(&body)
	for name, value := range values {
		require.NoError(b.t, w.WriteField(name, value))
	}
	if file != nil {
		part, err := w.CreateFormFile("file", "upload")
		require.NoError(b.t, err)
		_, err = part.Write(file)
		require.NoError(b.t, err)
	}
	require.NoError(b.t, w.Close())
	r, err := http.NewRequestWithContext(b.t.Context(), http.MethodPost, b.URL+root+html.UnescapeString(page[at[2]:at[3]]), &body)
	require.NoError(b.t, err)
	r.Header.Set("Content-Type", w.FormDataContentType())
	return b.do(r, want)
}

func (b *browser) put(key, value string) {
	_, err := b.store.Put(b.t.Context(), key, []byte(value), backend.PutOptions{})
	require.NoError(b.t, err)
}

func (b *browser) entry(key string) *backend.Entry {
	e, err := b.store.Get(b.t.Context(), key, backend.GetOptions{})
	require.NoError(b.t, err)
	return e
}

func TestUploadSurvivesErrorsAndConflicts(t *testing.T) {
	for _, upload := range []string{"\x00\x01\x02\xff\xfe\r\nA\rB\x80", "one\r\ntwo", "\nplain", ""} {
		b := open(t, three{})
		b.put("k", "\x00old")
		page := b.submit(b.get("/ui/keys?key=k", 200), 400, []byte(upload), "lifetime", "1d")
		require.NotContains(t, page, "<textarea")
		b.put("k", "other")
		page = b.submit(page, 409, nil, "lifetime", "24h")
		page = b.submit(page, 200, nil, "do", "edit")
		require.Equal(t, "other", string(b.entry("k").Value))
		require.Contains(t, b.submit(page, 200, nil), "Saved")
		require.Equal(t, upload, string(b.entry("k").Value))
		require.Equal(t, 24*time.Hour, b.entry("k").ExpiresAfter)
	}
}

func TestOptionsChangeWithoutAnUpload(t *testing.T) {
	for value, reason := range map[string]string{"\xff": "not text", "a\r\nb": "carriage returns", strings.Repeat("x", shownBytes+1): "too large"} {
		b := open(t, three{})
		b.put("k", value)
		page := b.get("/ui/keys?key=k", 200)
		require.Contains(t, page, reason)
		page = b.submit(page, 400, nil)
		require.Contains(t, page, "Choose a file, or change")
		page = b.submit(page, 400, nil, "flags", "x")
		page = b.submit(page, 200, nil, "flags", "7")
		require.Contains(t, page, "The value is unchanged.")
		require.Equal(t, value, string(b.entry("k").Value))
		require.EqualValues(t, 7, b.entry("k").Flags)

		b.put("k", "\xfenewer")
		page = b.submit(page, 409, nil, "flags", "8")
		require.Zero(t, b.entry("k").Flags)
		b.submit(page, 200, nil)
		require.Equal(t, "\xfenewer", string(b.entry("k").Value))
		require.EqualValues(t, 8, b.entry("k").Flags)
	}
}

func TestOversizedUploadLeavesTheValue(t *testing.T) {
	b := open(t, three{})
	b.put("k", "\xff")
	page := b.submit(b.get("/ui/keys?key=k", 200), 400, make([]byte, 600<<10))
	require.Contains(t, b.submit(page, 400, nil), "Choose a file, or change")
	b.post("/ui/keys?key=k", 400, "cas", version(t, page), "do", "save")
	require.Equal(t, "\xff", string(b.entry("k").Value))
}

func TestTypedTextSurvivesARefusedName(t *testing.T) {
	b := open(t, three{})
	b.put("taken", "first")
	for _, text := range []string{"typed", "with \x00 in it"} {
		page := b.submit(b.get("/ui/keys", 200), 400, nil, "key", "/app/a", "value", text)
		require.Contains(t, page, `name="key" value="/app/a"`)
		require.Contains(t, b.submit(page, 409, nil, "key", "taken"), "This key already exists.")
		b.submit(page, 200, nil, "key", "app/"+text[:4])
		require.Equal(t, text, string(b.entry("app/"+text[:4]).Value))
	}
}

func TestSavingTwiceIsNoConflict(t *testing.T) {
	b := open(t, three{})
	b.put("app/key", "old")
	form := b.get("/ui/keys?key=app/key&starts=k&after=app/j", 200)
	for range 2 {
		page := b.submit(form, 200, nil, "value", "new")
		require.Contains(t, page, "Saved to a quorum")
		require.Contains(t, page, `name="starts" value="k"`)
		require.Contains(t, page, "First page")
	}
	require.Contains(t, b.get("/ui/keys?under=app/&starts=app/key", 200), `href="keys?key=app%2fkey`)
}

func TestDeleteSparesAVersionThatTheUserHasNotSeen(t *testing.T) {
	b := open(t, three{})
	prompt := func(page string) string {
		return b.get(root+capture(t, `href="([^"]*)">Delete…`, page), 200)
	}
	b.put("k", "seen")
	page := b.get("/ui/keys?key=k", 200)
	b.put("k", "unseen")
	page = prompt(page)
	require.NotContains(t, page, "Delete key")
	require.Contains(t, page, "unseen</textarea>")
	page = prompt(page)
	b.submit(page, 200, nil, "do", "delete")
	require.Nil(t, b.entry("k"))
	require.NotContains(t, b.submit(page, 200, nil, "do", "delete"), "not deleted", "deleting twice is no conflict")
}
