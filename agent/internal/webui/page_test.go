package webui

import (
	"bytes"
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// three is a ring of three in which one member is down and another is joining.
type three struct {
	ringadmin.Admin
	down bool
}

func (a three) Status(context.Context) (*ringadmin.Status, error) {
	may := 0
	s := &ringadmin.Status{Name: "a", State: "serving", RingID: "r", RingName: "staging", Quorum: true, MayFail: &may, Version: "1"}
	problem.AddTo(s, []problem.Problem{problem.MembersDown.New("b is not responding; start it")})
	if a.down {
		return &ringadmin.Status{Name: "a", State: "starting", Reason: "waiting for other members"}, nil
	}
	return s, nil
}

func id(name string) string { return ring.NodeID([]byte(name)).String() }

func (a three) Ring(context.Context) (*ringadmin.Ring, error) {
	return &ringadmin.Ring{RingID: "r", Replicas: 3, Members: []ringadmin.RingMember{
		{Name: "a", ID: id("a"), State: "alive", Tokens: 8, Share: 0.3}, {Name: "b", ID: id("b"), State: "dead", DownSeconds: 90, ReapSeconds: 600, Tokens: 8, Share: 0.3},
		{Name: "c", ID: id("c"), State: "alive", Tokens: 8, Share: 0.4, Change: "joins", Sync: &ringadmin.SyncProgress{Done: 0.5}},
	}}, nil
}

func (a three) Members(context.Context) ([]ringadmin.Member, error) {
	return []ringadmin.Member{{Name: "a", ID: id("a"), State: "alive", HTTPAddr: "127.0.0.1:8500", Version: "1"}}, nil
}

func (a three) Statuses(context.Context) (map[string]*ringadmin.Status, error) {
	off := 1.5
	return map[string]*ringadmin.Status{id("a"): {Name: "a", Version: "1", Keys: 12345, DiskBytes: 3 << 20, ClockAhead: &off, Repair: &ringadmin.RepairStatus{Behind: []string{"b"}}}}, nil
}

func (a three) Locate(_ context.Context, key string) (*ringadmin.Location, error) {
	return &ringadmin.Location{Key: key, Owners: []ringadmin.OwnerCopy{
		{Name: "a", ID: id("a"), Index: 7, Live: true}, {Name: "b", ID: id("b"), Error: "no route"}, {Name: "c", ID: id("c")},
	}, Former: []ringadmin.OwnerCopy{{Name: "d", ID: id("d"), Index: 7, Live: true}}}, nil
}

// lockStore is a store that can list the locks of a session.
type lockStore struct{ *memory.Store }

func (h lockStore) Locks(ctx context.Context, session string) (*backend.ListResult, error) {
	all, err := h.List(ctx, backend.ListQuery{Values: true})
	all.Items = slices.DeleteFunc(all.Items, func(it backend.ListItem) bool { return it.Entry.Session != session })
	return all, err
}

// slowDeleteStore cannot delete a tree atomically, and fails each attempt after ten keys.
type slowDeleteStore struct {
	lockStore
	deleted atomic.Int32
}

func (s *slowDeleteStore) Txn(context.Context, []backend.TxnOp) (*backend.TxnResult, error) {
	s.deleted.Store(0) // every attempt begins with a transaction
	return nil, backend.Errorf(backend.TooLarge, "", "too many")
}

func (s *slowDeleteStore) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if s.deleted.Add(1) > 10 {
		return backend.Errorf(backend.NoQuorum, key, "timed out")
	}
	return s.lockStore.Delete(context.WithoutCancel(ctx), key, opts) // the deletes run concurrently
}

// busy returns the recent activity of a busy agent.
func busy() *httpapi.Recent {
	until := time.Unix(1000, 0)
	happened := []httpapi.Event{{At: until.Add(-time.Hour), What: "long ago"}, {At: until.Add(-30 * time.Second), What: "b failed"}, {At: until.Add(-29 * time.Second), What: "c failed"}, {At: until, What: "b rejoined"}}
	return &httpapi.Recent{Until: until, Step: 3 * time.Second, Events: happened, Moments: []httpapi.Moment{
		{Reads: 30, Writes: 30, Answered: httpapi.Times{Count: 60, Half: 1, Most: 20}}, {}, {Writes: 60, Answered: httpapi.Times{Count: 60, Half: 2, Most: 40}},
	}}
}

// browser is an HTTP client for the web UI of a test agent.
type browser struct {
	t *testing.T
	*httptest.Server
	client *http.Client
	store  *memory.Store
}

func open(t *testing.T, admin ringadmin.Admin) *browser {
	store := memory.New(backend.DefaultLimits())
	return serve(t, admin, store, lockStore{store})
}

func serve(t *testing.T, admin ringadmin.Admin, store *memory.Store, seen backend.Backend) *browser {
	api := httpapi.New(httpapi.Config{Backend: seen, Admin: admin, Recent: busy})
	jar, err := cookiejar.New(nil)
	require.NoError(t, err)
	b := &browser{t, httptest.NewServer(New(api)), nil, store}
	b.client = b.Client()
	b.client.Jar = jar
	t.Cleanup(func() {
		b.Close()
		require.NoError(t, api.Close())
		require.NoError(t, store.Close())
	})
	return b
}

func (b *browser) do(r *http.Request, want int) string {
	b.t.Helper()
	resp, err := b.client.Do(r)
	require.NoError(b.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(b.t, err)
	require.Equal(b.t, want, resp.StatusCode, "%s", text)
	require.Contains(b.t, resp.Header.Get("Content-Security-Policy"), "default-src 'none'")
	return string(text)
}

func (b *browser) get(path string, want int) string {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, b.URL+path, nil)
	require.NoError(b.t, err)
	return b.do(r, want)
}

func (b *browser) post(path string, want int, fields ...string) string {
	b.t.Helper()
	form := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	r, err := http.NewRequestWithContext(b.t.Context(), http.MethodPost, b.URL+path, strings.NewReader(form.Encode()))
	require.NoError(b.t, err)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return b.do(r, want)
}

// version returns the modify index that the page's form would replace.
func version(t *testing.T, page string) string {
	_, after, ok := strings.Cut(page, `name="cas" value="`)
	require.True(t, ok, page)
	return after[:strings.IndexByte(after, '"')]
}

func TestRing(t *testing.T) {
	b := open(t, three{})
	page := b.get("/ui/?key=config/payments", 200)
	for _, want := range []string{"b is down. No further failure can be tolerated.", "b is not responding; start it", "c is joining.</strong> It has copied 50%", `"alarm">down<`, "Down for 1 minute, due for removal in 8 minutes", "<h1>All keys are available.", "no copy", ">up to date<", `class="figure" d="M`} {
		require.Contains(t, page, want)
	}
	require.Equal(t, 3, strings.Count(page, `class="note`))
	require.Contains(t, b.get("/", 200), "Locate a key", "/ redirects to the UI")
	members := b.get("/ui/members", 200)
	for _, want := range []string{"One of two members is alive; one more is joining.", "Remove…", "about 12,000 keys (estimate)", "differs between members", "90% of keys", "3.0 MiB", "1.5s ahead", "No status available."} {
		require.Contains(t, members, want)
	}
	now := b.get("/ui/now", 200)
	require.Contains(t, now, "13 requests per second, no errors.")
	require.Contains(t, now, `d="M540.0 60.0h0L570.0 120.0L600.0 0.0"`)
	for _, want := range []string{"p50 <b>2</b>", "p99 <b>40</b>", "<span>40</span><span>20</span><span>0</span>", "<span>1 min ago</span><span>30 s ago</span><span>now</span>"} {
		require.Contains(t, now, want)
	}
	require.Contains(t, now, `<text x="50.0%" y="14">b failed</text><text x="100.0%" y="14" text-anchor="end">b rejoined</text></svg>`, "the label of c would overlap")
	require.Contains(t, now, `d="M540.0 60.0h0M600.0 0.0h0"`, "an interval without requests has no latency")
	require.Contains(t, b.get("/ui/members?remove=b", 200), "Remove b from the ring?")
	require.Contains(t, b.get("/ui/sessions", 200), "No sessions or locks.")
	require.Contains(t, open(t, three{down: true}).get("/ui/", 200), "waiting for other members")
	b.get("/ui/none", 404)
	require.Contains(t, b.get("/ui/page.css", 200), "--paper")
	require.Equal(t, 200, func() int {
		resp, err := b.client.Get(b.URL + "/v1/status/leader")
		require.NoError(t, err)
		return resp.StatusCode
	}(), "the API is still reachable")
}

// TestKeys checks that input is stored unmodified, and that a save never overwrites a version that the user
// has not seen.
func TestKeys(t *testing.T) {
	b := open(t, three{})
	require.Contains(t, b.get("/ui/keys", 200), "No keys yet.")
	b.post("/ui/keys", 200, "key", "config/a", "cas", "0", "value", "one\r\ntwo", "do", "save", "flags", "7", "lifetime", "1h")
	e, err := b.store.Get(t.Context(), "config/a", backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, "one\ntwo", string(e.Value))
	require.EqualValues(t, 7, e.Flags)
	page := b.get("/ui/keys?key=config/a", 200)
	require.Contains(t, page, "one\ntwo</textarea>")
	require.Contains(t, page, `value="1h0m0s"`)
	read := version(t, page)

	_, err = b.store.Put(t.Context(), "config/a", []byte("one\nthree"), backend.PutOptions{})
	require.NoError(t, err)
	page = b.post("/ui/keys?key=config/a", 409, "cas", read, "value", "one\nfour", "do", "save")
	require.Contains(t, page, "Edit conflict")
	require.Contains(t, page, "<mark>three</mark>")
	require.Contains(t, page, "<mark>four</mark>")
	require.Contains(t, b.submit(page, 200, nil, "do", "edit"), "one\nfour</textarea>")
	require.Contains(t, b.post("/ui/keys?key=config/a", 409, "cas", read, "do", "delete"), "so it was not deleted")
	further := b.post("/ui/keys?key=config/a", 200, "cas", version(t, page), "value", "one\nfive", "do", "edit")
	require.Contains(t, further, "one\nfive</textarea>")
	b.post("/ui/keys?key=config/a", 200, "cas", version(t, further), "value", "one\nfive", "do", "save")
	require.Contains(t, b.get("/ui/keys?key=config/a", 200), "one\nfive</textarea>")
	require.Contains(t, b.post("/ui/keys?key=config/a", 400, "cas", read, "value", "x", "lifetime", "long", "do", "save"), "a duration such as 30s")

	// A value that would not survive a form round trip is shown as bytes.
	_, err = b.store.Put(t.Context(), "config/b", []byte("a\r\n\x00"), backend.PutOptions{})
	require.NoError(t, err)
	page = b.get("/ui/keys?key=config/b", 200)
	require.Contains(t, page, "61 0d 0a 00")
	require.NotContains(t, page, `<textarea name="value"`)
	require.Equal(t, "a\r\n\x00", b.get("/ui/value?key=config/b", 200))
	_, err = b.store.Put(t.Context(), "config/c", bytes.Repeat([]byte("x"), 2*shownBytes), backend.PutOptions{})
	require.NoError(t, err)
	require.Less(t, len(b.get("/ui/keys?key=config/c", 200)), 10*shownBytes)

	require.Contains(t, b.get("/ui/keys?under=config/&ask=delete", 200), "Delete 3 keys?")
	b.post("/ui/keys?under=config/", 400, "do", "folder", "confirm", "config")
	b.post("/ui/keys?under=config/", 200, "do", "folder", "confirm", "config/")
	require.Contains(t, b.get("/ui/keys", 200), "No keys yet.")
}

// TestFolderPaging checks that the pages of a folder show each key and subfolder once, and that opening a key
// keeps the page.
func TestFolderPaging(t *testing.T) {
	b := open(t, three{})
	keys, want := []string{"d/"}, []string{"key=d/"}
	for i := range pageNames + 10 {
		name := fmt.Sprintf("d/%03d", i)
		keys, want = append(keys, name+"/a", name+"/b", name+"k"), append(want, "under="+name+"/", "key="+name+"k")
	}
	for _, key := range keys {
		_, err := b.store.Put(t.Context(), key, nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	link := regexp.MustCompile(`<li><a href="keys\?([^"]*)"`)
	var got []string
	last, folders := "", 0
	for next := "keys?under=d/"; next != ""; {
		page := b.get(root+next, 200)
		folders += strings.Count(page, `aria-label="Folder"`)
		for _, m := range link.FindAllStringSubmatch(page, -1) {
			last = html.UnescapeString(m[1])
			first, _, _ := strings.Cut(last, "&")
			got = append(got, strings.ReplaceAll(first, "%2f", "/"))
		}
		_, next, _ = strings.Cut(page, `rel="next" href="`)
		next, _, _ = strings.Cut(html.UnescapeString(next), `"`)
	}
	require.Equal(t, want, got)
	require.Equal(t, pageNames+10, folders)
	require.Contains(t, b.get("/ui/keys?"+last, 200), `aria-current="page"><svg`, "the open key is in the list")
	require.Contains(t, b.get("/ui/keys?key=d/000/a&starts=d/000/", 200), `aria-current="page"><svg`)
}

// TestEscaping checks that names and values are always escaped, and that their links work.
func TestEscaping(t *testing.T) {
	b := open(t, three{})
	for _, key := range []string{`<script>alert(1)</script>`, `a/"onmouseover="x`, "a//b", "a/../b", "?key=x&y#z", "javascript:alert(1)", "größe/\u202ex"} {
		value := `</textarea><script>alert("` + key + `")</script>`
		_, err := b.store.Put(t.Context(), key, []byte(value), backend.PutOptions{})
		require.NoError(t, err)
		for _, path := range []string{"/ui/keys", "/ui/keys?under=" + url.QueryEscape(folderOf(key)), "/ui/?key=" + url.QueryEscape(key)} {
			page := b.get(path, 200)
			require.Equal(t, 1, strings.Count(page, "<script"), "%q: %s", key, page)
			require.NotContains(t, page, `href="javascript:`)
		}
		page := b.get("/ui/keys?key="+url.QueryEscape(key), 200)
		require.Equal(t, 1, strings.Count(page, "<script"), "%q", key)
		require.Contains(t, page, " ago (index ", "the key exists")
		if isText([]byte(value)) {
			require.Contains(t, html.UnescapeString(page), value)
		}
	}
}

// TestCrossSiteRequests checks that other sites cannot submit forms, and that there is no open redirect.
func TestCrossSiteRequests(t *testing.T) {
	b := open(t, three{})
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, b.URL+"/ui/keys?key=k", strings.NewReader("cas=0&value=v&do=save"))
	require.NoError(t, err)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Sec-Fetch-Site", "cross-site")
	b.do(r, 403)
	e, err := b.store.Get(t.Context(), "k", backend.GetOptions{})
	require.NoError(t, err)
	require.Nil(t, e)
	for from, to := range map[string]string{
		"/ui/keys?key=a": "keys?key=a", "keys?key=a": "keys?key=a", "/ui/?key=a": "./?key=a", "./?key=a": "./?key=a",
		"https://other.example/": startPage, "//other.example/ui/": startPage, `/\other.example/ui/`: startPage,
		"/v1/kv/a": startPage, "../v1/kv/a": startPage, "/ui//other.example": startPage, "/ui/\\x": startPage,
		"javascript:x": startPage,
	} {
		require.Equal(t, to, localURL(from), from)
	}
	require.Contains(t, b.post("/ui/theme", 200, "theme", "dark", "back", "/ui/keys"), `data-theme="dark"`)
}

// TestSessions checks that the UI lists each session's locks, and says what destroying the session does to
// them.
func TestSessions(t *testing.T) {
	b := open(t, three{})
	for i := range pageSessions {
		_, err := b.store.CreateSession(t.Context(), backend.SessionOptions{Name: fmt.Sprintf("idle %02d", i)})
		require.NoError(t, err)
	}
	s, err := b.store.CreateSession(t.Context(), backend.SessionOptions{Name: "<b>", Behavior: backend.BehaviorDelete})
	require.NoError(t, err)
	_, err = b.store.Txn(t.Context(), []backend.TxnOp{{Verb: backend.VerbLock, Key: "leader", Session: s.ID}})
	require.NoError(t, err)
	page := b.get("/ui/sessions", 200)
	require.Contains(t, page, "51 active sessions.")
	require.Contains(t, page, "&lt;b&gt;")
	require.Contains(t, page, `href="keys?key=leader"`)
	_, next, _ := strings.Cut(page, `rel="next" href="`)
	next = b.get(root+html.UnescapeString(next[:strings.IndexByte(next, '"')]), 200)
	require.Contains(t, next, "idle 49")
	require.NotContains(t, next, "idle 48")
	ask := b.get("/ui/sessions?end="+s.ID, 200)
	require.Contains(t, ask, "These keys will be deleted:")
	require.Contains(t, ask, "leader")
	b.post("/ui/sessions", 200, "end", s.ID)
	require.Contains(t, b.get("/ui/sessions?end="+s.ID, 200), "This session has ended.")
	e, err := b.store.Get(t.Context(), "leader", backend.GetOptions{})
	require.NoError(t, err)
	require.Nil(t, e)
}

// TestDeleteFolderInSteps checks that deleting a large folder shows its progress and can be continued.
func TestDeleteFolderInSteps(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	b := serve(t, three{}, store, &slowDeleteStore{lockStore: lockStore{store}})
	for i := range 25 {
		_, err := store.Put(t.Context(), fmt.Sprintf("old/%02d", i), nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	parts := 0
	for status := 202; status == 202; parts++ {
		left, err := store.List(t.Context(), backend.ListQuery{Prefix: "old/"})
		require.NoError(t, err)
		if status = 202; len(left.Items) <= 10 {
			status = 200
		}
		page := b.post("/ui/keys?under=old/", status, "do", "folder", "confirm", "old/")
		require.Equal(t, status == 202, strings.Contains(page, "data-continue"), page)
	}
	require.Equal(t, 3, parts)
	left, err := store.List(t.Context(), backend.ListQuery{})
	require.NoError(t, err)
	require.Empty(t, left.Items)
}

func TestPagesNameTheRing(t *testing.T) {
	b := open(t, three{})
	page := b.get("/ui/keys?under=app/&ask=delete", 200)
	require.Contains(t, page, "<title>Keys · staging · a</title>")
	require.Contains(t, page, "</svg><strong><bdi>staging</bdi></strong>")
	require.Contains(t, page, "every key of the ring <strong><bdi>staging</bdi></strong> that begins")
}

// scheduled is a ring with the given snapshot schedules.
type scheduled struct {
	three
	schedules  []ringadmin.SnapshotSchedule
	increments *ringadmin.IncrementStatus
}

func (a scheduled) Status(ctx context.Context) (*ringadmin.Status, error) {
	s, err := a.three.Status(ctx)
	s.Snapshots, s.Increments = &a.schedules, a.increments
	return s, err
}

func TestBackupsSayWhyANodeSavesNothing(t *testing.T) {
	page := open(t, scheduled{schedules: []ringadmin.SnapshotSchedule{
		{Name: "a", Last: ringadmin.SavedSnapshot{Time: time.Now()}}, {Name: "d", Standby: true}, {Name: "c", FoundEmpty: time.Now()},
		{Name: "b", Standby: true},
	}}).get("/ui/backups", 200)
	require.Regexp(t, `(?s)>on schedule<.*>standing by<.*>waiting for the first key<.*>down<`, page)
	require.Equal(t, 1, strings.Count(page, "on schedule"))
}

func TestBackupsHeadlineCountsIncrements(t *testing.T) {
	ring := scheduled{schedules: []ringadmin.SnapshotSchedule{{Name: "a", Last: ringadmin.SavedSnapshot{Time: time.Now().Add(-time.Hour)}}}}
	ring.increments = &ringadmin.IncrementStatus{Through: time.Now(), UnsavedSeconds: 4}
	require.Contains(t, open(t, ring).get("/ui/backups", 200), "<h1>All writes older than 4 seconds are saved.")
	ring.increments.Overdue = true
	require.Contains(t, open(t, ring).get("/ui/backups", 200), "<h1>The last snapshot was saved")
}
