package hostsim

import (
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A scenario injects one kind of fault for a while.
type scenario struct {
	name   string
	faults Faults
	run    func(*world)
}

var scenarios = []scenario{
	{"late", Faults{Late: 12, Extra: 1}, (*world).idle},
	{"writes", Faults{LateWrites: 5, Extra: 1}, (*world).idle},
	{"feed", Faults{Late: 60, Partial: 2}, func(w *world) { w.repeat(6, (*world).StepDown) }},
	{"rescans", Faults{Late: 30, TooOld: 4}, (*world).createSettings},
	{"unknown", Faults{Late: 60, Unknown: 20, Extra: 2}, (*world).idle},
	{"refusals", Faults{Refused: 3}, (*world).refuseWrites},
	{"takeovers", Faults{Late: 40, Extra: 2}, func(w *world) { w.repeat(6, (*world).evict, (*world).evict, (*world).StepDown) }},
	{"pauses", Faults{}, func(w *world) { w.pauseStandbys(); w.pauseActive() }},
	{"feedless", Faults{}, (*world).loseFeed},
	{"mixed", Faults{Late: 30, Unknown: 40, Partial: 5, Extra: 4, TooOld: 40}, func(w *world) {
		w.repeat(5, (*world).evict, (*world).StepDown, (*world).crash, (*world).disturb, (*world).disturb)
	}},
}

func (w *world) idle() { w.wait(6 * time.Second) }

// refuseWrites has the storage shed some writes, and then refuse all until the active server has given up its lock.
func (w *world) refuseWrites() {
	w.awaitCommits()
	w.JudgeNoFailover(func(string) { w.idle() })
	old := w.active()
	w.faults.Store(&Faults{Refused: 1})
	w.await(func() error {
		if old != nil && old.holds() {
			return errors.New("a server that cannot write is still active")
		}
		return nil
	})
}

// createSettings makes foreign writes so often that some fall into each scan. No later write repairs a missed one.
func (w *world) createSettings() {
	for range 300 {
		key := w.prefix + settingKey(int(w.settings.Add(1)))
		_, _ = w.storage.Put(w.ctx, key, encode(1), backend.PutOptions{}) // It fails only if the run has failed.
		w.wait(20 * ms)
	}
}

// repeat injects n of the faults, which may overlap.
func (w *world) repeat(n int, faults ...func(*world)) {
	for range n {
		faults[w.IntN(len(faults))](w)
		w.wait(w.upTo(3 * time.Second))
	}
}

func (w *world) anyServer() *Server {
	servers := w.running()
	return servers[w.IntN(len(servers))]
}

func (w *world) afflict(s *Server, c condition, d time.Duration) {
	logf("FAULT %s is %s for %v", s.name, [...]string{cut: "cut off", paused: "paused", feedless: "without a feed", deaf: "deaf"}[c], d)
	s.link.suffer(c, max(d, s.link.left(c)))
}

func (w *world) disturb() {
	w.afflict(w.anyServer(), condition(w.IntN(int(numConditions))), w.upTo(15*time.Second))
}

// evict destroys the session of the lock, whose holder is slow to notice.
func (w *world) evict() {
	e, _ := w.storage.Get(w.ctx, w.prefix+lockKey, backend.GetOptions{}) // Both calls fail only if the run has failed.
	for _, s := range w.running() {
		if e != nil && e.Session != "" && s.name == string(e.Value) {
			s.evicted.Store(true)
			w.afflict(s, deaf, w.upTo(2*time.Second))
			_ = w.storage.DestroySession(w.ctx, e.Session)
		}
	}
}

// crash replaces a server with a new one.
func (w *world) crash() {
	s := w.anyServer()
	w.afflict(s, cut, time.Hour)
	s.cancel()
	w.stopping.Go(s.Stop)
	w.start()
}

func (w *world) pauseStandbys() {
	for _, s := range w.running() {
		if r := w.active(); r == nil || r.Server != s {
			w.afflict(s, paused, staleBound+time.Second)
		}
	}
	w.wait(staleBound + 2*time.Second)
}

// pauseActive pauses the active server until a successor has written.
func (w *world) pauseActive() {
	if r := w.active(); r != nil {
		w.afflict(r.Server, paused, w.cfg.SessionTTL+4*time.Second)
	}
}

// loseFeed makes one server start and another take over without a view.
func (w *world) loseFeed() {
	w.start()
	for _, s := range w.running() {
		w.afflict(s, feedless, 12*time.Second)
	}
	w.StepDown()
	w.wait(12 * time.Second)
	for range 200 { // Direct reads can overtake the round that gives the first view.
		w.writeForeign()
		w.wait(8 * ms)
	}
}
