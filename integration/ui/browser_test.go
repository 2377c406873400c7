package ui

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// limit is the timeout of every step, generous enough for a busy machine.
	limit = 60 * time.Second
	// screenshotDir is where screenshots are saved.
	screenshotDir = "../../bin/ui"
)

// browser is a Chromium window.
type browser struct {
	t   *testing.T
	url string
	ctx context.Context

	mu       sync.Mutex
	failures []string
	// outage is set once requests are expected to fail.
	outage atomic.Bool
}

// openBrowser opens a window on an agent's web UI. The test fails if the Content Security Policy blocks
// anything, or if a script throws or opens a dialog.
func openBrowser(t *testing.T, addr string, extra ...chromedp.ExecAllocatorOption) *browser {
	b := &browser{t: t, url: "http://" + addr}
	fonts, err := filepath.Abs("testdata/fonts.conf")
	require.NoError(t, err)
	options := []chromedp.ExecAllocatorOption{chromedp.WindowSize(1280, 800), chromedp.StartTimeout(limit), chromedp.Env("FONTCONFIG_FILE=" + fonts)}
	options = append(options, chromedp.Flag("disable-back-forward-cache", true))
	options = append(options, extra...)
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	b.ctx, _ = chromedp.NewContext(context.Background(), chromedp.WithAllocatorOptions(options...), chromedp.WithListener(b.onEvent))
	t.Cleanup(func() {
		require.NoError(t, chromedp.Cancel(b.ctx))
		b.mu.Lock()
		defer b.mu.Unlock()
		require.Empty(t, b.failures)
	})
	require.NoError(t, chromedp.Do(b.ctx, chromedp.EmulateViewport(1280, 800)))
	return b
}

func (b *browser) onEvent(event any) {
	failure := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		failure = fmt.Sprintf("a script failed: %+v", e.ExceptionDetails)
	case *page.EventJavascriptDialogOpening:
		failure = "a script opened a dialog: " + e.Message
	case *log.EventEntryAdded:
		// The tests check status codes themselves, and verbose entries are only advice.
		expected := strings.Contains(e.Entry.Text, "the server responded with a status of 4") ||
			b.outage.Load() && strings.HasPrefix(e.Entry.Text, "Failed to load resource")
		if e.Entry.Level != log.EntryLevelVerbose && !expected {
			failure = fmt.Sprintf("%s: %s", e.Entry.URL, e.Entry.Text)
		}
	}
	if failure != "" {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.failures = append(b.failures, failure)
	}
}

// do runs steps that do not navigate.
func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, limit)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, steps...))
}

// navigate runs a step that loads another page, and checks the page's status.
func (b *browser) navigate(status int64, step chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, limit)
	defer cancel()
	r, err := chromedp.RunResponse(ctx, step)
	require.NoError(b.t, err)
	require.Equal(b.t, status, int64(r.Status), r.URL)
}

func (b *browser) open(path string) {
	b.t.Helper()
	b.navigate(200, chromedp.Navigate(b.url+path))
}

// press clicks the first link or button with the given text.
func (b *browser) press(status int64, text string) {
	b.t.Helper()
	what := fmt.Sprintf(`//main//*[self::a or self::button][normalize-space()="%[1]s"] | //nav//a[normalize-space()="%[1]s"] | //header//button[normalize-space()="%[1]s"]`, text)
	b.navigate(status, chromedp.Click(chromedp.Search(what)))
}

// click clicks a button that loads no other page.
func (b *browser) click(text string) {
	b.t.Helper()
	b.do(chromedp.Click(chromedp.Search(fmt.Sprintf(`//button[normalize-space()="%s"]`, text))))
}

// onPhone runs look at the width of a phone, checks that the page fits, and saves a screenshot.
func (b *browser) onPhone(name string, look func()) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	look()
	require.LessOrEqual(b.t, eval[int](b, "document.documentElement.scrollWidth"), 390, "%s is too wide", name)
	b.screenshot(name + "-phone")
	b.do(chromedp.EmulateViewport(1280, 800))
}

// fill replaces the content of a field.
func (b *browser) fill(field, text string) {
	b.t.Helper()
	b.do(chromedp.Clear(chromedp.CSS(field)), chromedp.SendKeys(chromedp.CSS(field), text))
}

// eval evaluates an expression in the page.
func eval[T any](b *browser, expression string) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, limit)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	require.NoError(b.t, err)
	return v
}

// waitText waits until the page contains all of texts, without reloading it.
func (b *browser) waitText(texts ...string) {
	b.t.Helper()
	b.waitFor(true, texts)
}

// waitNoText waits until the page contains none of texts.
func (b *browser) waitNoText(texts ...string) {
	b.t.Helper()
	b.waitFor(false, texts)
}

func (b *browser) waitFor(present bool, texts []string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, limit)
	defer cancel()
	for _, text := range texts {
		require.NoError(b.t, process.Wait(ctx, fmt.Sprintf("%q on the page to be %v", text, present), func(ctx context.Context) error {
			body, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText"))
			if err == nil && strings.Contains(body, text) != present {
				err = fmt.Errorf("the page reads:\n%s", body)
			}
			return err
		}))
	}
}

// waitUntil waits until an expression is true, in this page or in one that replaces it.
func (b *browser) waitUntil(expression string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, limit)
	defer cancel()
	require.NoError(b.t, process.Wait(ctx, expression, func(ctx context.Context) error {
		holds, err := chromedp.Run(ctx, chromedp.Evaluate[bool](expression))
		if err == nil && !holds {
			err = errors.New("it is false")
		}
		return err
	}))
}

// emulate sets the preferred color scheme, and whether pages may run scripts.
func (b *browser) emulate(scheme string, scripts bool) {
	b.t.Helper()
	b.do(func(ctx context.Context, t *chromedp.Target) (none chromedp.Void, err error) {
		features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
		if _, err = cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features}); err == nil {
			_, err = cdp.Call(ctx, t, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !scripts})
		}
		return none, err
	})
}

// screenshot saves a screenshot of the viewport.
func (b *browser) screenshot(name string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, limit)
	defer cancel()
	png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	require.NoError(b.t, err)
	require.NoError(b.t, os.MkdirAll(screenshotDir, 0o755))
	require.NoError(b.t, os.WriteFile(filepath.Join(screenshotDir, name+".png"), png, 0o644))
}
