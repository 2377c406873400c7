package webui

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// countingBody counts the bytes read from it.
type countingBody struct {
	io.Reader
	read int
}

func (s *countingBody) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	s.read += n
	return n, err
}

// TestFormsAreBounded checks that an unauthorized form is not read, that an oversized form is rejected, and
// that all forms together stay within the budget.
func TestFormsAreBounded(t *testing.T) {
	const form = "application/x-www-form-urlencoded"
	post := func(h http.Handler, path string, size int) (status, read int, text string) {
		body := &countingBody{Reader: io.LimitReader(strings.NewReader("cas=0&do=save&value="+strings.Repeat("x", size)), int64(size))}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, body)
		r.Header.Set("Content-Type", form)
		r.ContentLength = int64(size)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code, body.read, w.Body.String()
	}
	protected, _ := openAsAdmin(t)
	status, read, text := post(protected.Config.Handler, "/ui/keys?key=k", 1000)
	require.Equal(t, []int{403, 0}, []int{status, read}, text)

	b := open(t, three{})
	page := b.Config.Handler.(*Handler)
	status, _, text = post(page, "/ui/keys?key=k", 2<<20)
	require.Equal(t, 400, status)
	require.Contains(t, text, "the limit for a value is 512.0 KiB")
	status, _, _ = post(page, "/ui/login", tinyForm+1)
	require.Equal(t, 400, status)
	status, _, text = post(page, "/ui/keys?key=k", 600<<10)
	require.Equal(t, 400, status)
	require.Contains(t, text, "too large")
	require.Contains(t, text, "xxx</textarea>", "the input is preserved")

	require.True(t, page.forms.values.TryAcquire(valueForms), "the budget was released")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/ui/keys?key=k", strings.NewReader("cas=0&do=save&value=v"))
	r.Header.Set("Content-Type", form)
	w := httptest.NewRecorder()
	page.ServeHTTP(w, r)
	require.Equal(t, 503, w.Code, "the request was canceled while the budget was exhausted")
	page.forms.values.Release(valueForms)
	status, _, text = post(page, "/ui/keys?key=k", 100)
	require.Equal(t, 303, status, text)
}

// stalled is a body that sends a few bytes, signals the next read, and then blocks.
type stalled struct {
	begun   bool
	waiting *sync.WaitGroup
	end     chan struct{}
}

func (s *stalled) Read(p []byte) (int, error) {
	if !s.begun {
		s.begun = true
		return copy(p, "end=x"), nil
	}
	s.waiting.Done()
	<-s.end
	return 0, io.ErrUnexpectedEOF
}

// A stalled form is charged only for the bytes that it has sent, and a truncated form has no effect.
func TestStalledFormsUseNoBudget(t *testing.T) {
	const each = 2 * smallForms / smallForm
	page := open(t, three{}).Config.Handler.(*Handler)
	post := func(path string, body io.Reader) int {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, body)
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		page.ServeHTTP(w, r)
		return w.Code
	}
	var waiting sync.WaitGroup
	end, statuses := make(chan struct{}), make(chan int)
	for _, path := range []string{"/ui/login", "/ui/sessions"} {
		for range each {
			waiting.Add(1)
			go func() { statuses <- post(path, &stalled{waiting: &waiting, end: end}) }()
		}
	}
	waiting.Wait()
	const free = int64(smallForms - each*len("end=x"))
	require.True(t, page.forms.small.TryAcquire(free))
	require.Equal(t, http.StatusSeeOther, post("/ui/login", strings.NewReader("token=")), "a login is not charged to the budget")
	close(end)
	for range 2 * each {
		require.Equal(t, http.StatusBadRequest, <-statuses)
	}
	require.True(t, page.forms.small.TryAcquire(smallForms-free), "the budget was released")
}

// Together, the first halves of these forms are twice as large as the budget.
func TestHalfReadFormsWaitTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count, size, budgetSize = 16, 100, 400
		budget := newFormBudget(budgetSize)
		rest, results := make(chan struct{}), make(chan error)
		for range count {
			go func() {
				form := io.NopCloser(strings.NewReader(strings.Repeat("x", size)))
				body := &meteredBody{ReadCloser: form, ctx: t.Context(), budget: budget, total: size}
				_, err := io.CopyN(io.Discard, body, size/2)
				<-rest
				if err == nil {
					_, err = io.CopyN(io.Discard, body, size/2)
				}
				body.finish()
				body.release()
				results <- err
			}()
		}
		synctest.Wait()
		require.False(t, budget.TryAcquire(1), "the budget is used up")
		close(rest)
		for range count {
			require.NoError(t, <-results)
		}
		require.True(t, budget.TryAcquire(budgetSize), "the budget was released")
		require.True(t, budget.unfinished.TryAcquire(budgetSize/2))
	})
}
