package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// TestOperator runs the scripts in testdata/operator against a fake agent, which has an empty in-memory
// store and scripted admin responses. The scripts can use these commands:
//
//	agent FILE         start the fake agent with the responses in FILE
//	requests           print the admin changes requested so far, one JSON line each
//	idfrom FILE NAME   set a variable to the line in FILE
func TestOperator(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/operator",
		Setup: func(e *testscript.Env) error {
			e.Setenv("GORACE", "atexit_sleep_ms=0")
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": exits, "until": until, "agent": startScripted, "requests": printRequests, "idfrom": idFrom,
		},
	})
}

// scripted is a fake ringadmin.Admin. It returns the elements of each list in order, and then keeps repeating
// the last one.
type scripted struct {
	Rings  []ringadmin.Ring
	Report ringadmin.RemoveReport
	// Confirmed is the report for a request with Confirm set.
	Confirmed ringadmin.RemoveReport
	Pages     []ringadmin.VerifyPage
	State     ringadmin.Status
	// Answers holds the status of each member that answers, by ID.
	Answers map[string]*ringadmin.Status
	// Leaves is the number of Ring calls after which Leave returns. With 0, it returns immediately.
	Leaves int
	// Fails, if set, is the error that every change returns.
	Fails string

	mu         sync.Mutex
	ringCalls  int
	ringCalled chan struct{} // closed and replaced on every Ring call
	pages      int
	requests   []string
}

func startScripted(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: agent FILE")
	}
	s := &scripted{ringCalled: make(chan struct{})}
	d := json.NewDecoder(strings.NewReader(ts.ReadFile(args[0])))
	d.DisallowUnknownFields()
	ts.Check(d.Decode(s))
	store := memory.New(backend.DefaultLimits())
	handler := httpapi.New(httpapi.Config{Backend: store, Admin: s})
	server := httptest.NewServer(handler)
	ts.Defer(func() {
		server.Close()
		ts.Check(handler.Close())
		ts.Check(store.Close())
	})
	ts.Setenv("CHORD_HTTP_ADDR", server.URL)
	running.Store(ts, s)
	ts.Defer(func() { running.Delete(ts) })
}

// running maps each script to its fake agent.
var running sync.Map

func printRequests(ts *testscript.TestScript, neg bool, args []string) {
	s, ok := running.Load(ts)
	if neg || len(args) != 0 || !ok {
		ts.Fatalf("usage: requests (after agent FILE)")
	}
	agent := s.(*scripted)
	agent.mu.Lock()
	defer agent.mu.Unlock()
	for _, line := range agent.requests {
		_, err := fmt.Fprintln(ts.Stdout(), line)
		ts.Check(err)
	}
	agent.requests = nil
}

func idFrom(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: idfrom FILE NAME")
	}
	ts.Setenv(args[1], strings.TrimSpace(ts.ReadFile(args[0])))
}

// record logs a request, and returns the scripted error if there is one.
func (s *scripted) record(what string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, what+" "+string(text))
	if s.Fails != "" {
		return backend.Errorf(backend.Invalid, "", "%s", s.Fails)
	}
	return nil
}

func (s *scripted) Status(context.Context) (*ringadmin.Status, error) {
	status := s.State
	status.Name, status.State, status.RingID = "a", "serving", "ring-1"
	return &status, nil
}

func (s *scripted) Statuses(context.Context) (map[string]*ringadmin.Status, error) {
	return s.Answers, nil
}

func (s *scripted) Members(context.Context) ([]ringadmin.Member, error) { return nil, nil }

func (s *scripted) Locate(context.Context, string) (*ringadmin.Location, error) {
	return nil, backend.Errorf(backend.Internal, "", "unexpected call")
}

func (s *scripted) Ring(context.Context) (*ringadmin.Ring, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.Rings) == 0 {
		return nil, backend.Errorf(backend.NotReady, "", "there is no ring yet")
	}
	ring := s.Rings[min(s.ringCalls, len(s.Rings)-1)]
	s.ringCalls++
	close(s.ringCalled)
	s.ringCalled = make(chan struct{})
	return &ring, nil
}

func (s *scripted) Leave(ctx context.Context) error {
	if err := s.record("leave", struct{}{}); err != nil {
		return err
	}
	for {
		s.mu.Lock()
		calls, called := s.ringCalls, s.ringCalled
		s.mu.Unlock()
		if calls >= s.Leaves {
			return nil
		}
		select {
		case <-called:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *scripted) Remove(_ context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	if err := s.record("remove", req); err != nil {
		return nil, err
	}
	report := s.Report
	if req.Confirm {
		report = s.Confirmed
	}
	return &report, nil
}

func (s *scripted) Verify(_ context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	if err := s.record("verify", q); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	page := s.Pages[min(s.pages, len(s.Pages)-1)]
	s.pages++
	return &page, nil
}

// TestProgress checks that progress rewrites one line on a terminal, and otherwise prints a line every few
// seconds if the text has changed.
func TestProgress(t *testing.T) {
	begin := time.Unix(0, 0)
	show := func(onTerminal bool) string {
		var text bytes.Buffer
		p := &progress{w: &text, terminal: onTerminal}
		require.NoError(t, p.end())
		for i, line := range []string{"one", "one", "two", "three", "four", "five", "six", "seven", "seven"} {
			require.NoError(t, p.show(begin.Add(time.Duration(i)*time.Second), line))
		}
		require.NoError(t, p.show(begin.Add(time.Minute), strings.Repeat("\u00e9", 80)))
		require.NoError(t, p.end())
		require.NoError(t, p.end())
		return text.String()
	}
	require.Equal(t, "one\nfive\n"+strings.Repeat("\u00e9", 80)+"\n", show(false))
	const clear = "\r\x1b[K"
	require.Equal(t, clear+"one"+clear+"two"+clear+"three"+clear+"four"+clear+"five"+clear+"six"+clear+"seven"+
		clear+strings.Repeat("\u00e9", 76)+"..."+clear, show(true))
}

func TestFormatting(t *testing.T) {
	require.Equal(t, "0 bytes", size(0))
	require.Equal(t, "1 byte", size(1))
	require.Equal(t, "1023 bytes", size(1023))
	require.Equal(t, "1.0 KiB", size(1024))
	require.Equal(t, "32.0 MiB", size(32<<20))
	require.Equal(t, "1536.0 TiB", size(1536<<40))
	require.Equal(t, "1.5s", seconds(1.46))
	require.Equal(t, "1m1s", seconds(61.2))
	require.Equal(t, "12.5%", percent(0.125))
	require.Equal(t, `"a"`, quoted([]string{"a"}))
	require.Equal(t, `"a", "b\n" and "c"`, quoted([]string{"a", "b\n", "c"}))
	require.Equal(t, "", quoted(nil))
	require.Equal(t, []string{"a b", "c", "longer", "d"}, wrapWords("a b c longer d\n", 3))
}

func TestHealthSummary(t *testing.T) {
	said := func(s ringadmin.Status, may int) string { s.MayFail = &may; return healthSummary(&s)[0] }
	require.Equal(t, "all keys are available; 1 more failure can be tolerated", said(ringadmin.Status{Members: 3}, 1))
	require.Equal(t, "all keys are available; no further failure can be tolerated", said(ringadmin.Status{Members: 3}, 0))
	require.Contains(t, said(ringadmin.Status{Members: 3, NeedsDamaged: true}, 0), "some keys may be unavailable")
	require.Equal(t, "some keys are unavailable: too many members are down", said(ringadmin.Status{Members: 3}, -1))
	require.Equal(t, "all keys are unavailable: too many members are down", said(ringadmin.Status{Members: 3, AllUnavailable: true}, -1))
	require.Equal(t, "no keys are available at the moment", said(ringadmin.Status{Members: 3, Halted: true}, 1))
}

func TestHealthSummaryOfProblemsAndWarnings(t *testing.T) {
	s := &ringadmin.Status{Change: "confirm the change"}
	problem.AddTo(s, []problem.Problem{problem.MembersDown.New("confirm the change"), problem.ZoneUnset.New("only two zones")})
	require.Equal(t, []string{"! confirm the change [members_down]", "warning: only two zones [zone_unset]", ""}, healthSummary(s))
	require.Contains(t, statusPairs(s), [2]string{"change", "blocked; see above"})
}

func TestRepairText(t *testing.T) {
	require.Empty(t, repairText(nil))
	require.Equal(t, "no full pass yet; copies repaired: 0 here, 0 on other members", repairText(&ringadmin.RepairStatus{LastSeconds: -1}))
	require.Equal(t, "running with b, 25.0% done; pending with b, c; last full pass 1m30s ago; copies repaired: 3 here, 4 on other members",
		repairText(&ringadmin.RepairStatus{Running: true, With: "b", Done: 0.25, Behind: []string{"b", "c"}, Received: 3, Given: 4, LastSeconds: 90}))
}

func TestForcedRemovalPromisesNothingBesideDamage(t *testing.T) {
	text := riskText([]string{"c"}, &ringadmin.RemoveReport{Survivors: []string{"a", "b"}, Unreadable: []ringadmin.UnreadableKeys{{Member: "b", Count: 1, Keys: `"k"`}}})
	require.Contains(t, text, `"b" cannot read "k"`)
	require.NotContains(t, text, "No acknowledged writes will be lost")
}
