package hostsim

import (
	"context"
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// AnswerStandbys implements extension.StandbyRelay.
func (a *agent) AnswerStandbys(answer func(context.Context, *extension.StandbyRead) *extension.StandbyReply) {
	a.answer = answer
	a.w.agents.Store(a.name, a)
}

// AskAgent implements extension.StandbyRelay. The call suffers from the faults of both agents' links.
func (a *agent) AskAgent(ctx context.Context, name string, read *extension.StandbyRead) (*extension.StandbyReply, error) {
	found, ok := a.w.agents.Load(name)
	if !ok {
		return nil, errors.New("there is no such agent")
	}
	other := found.(*agent)
	return call(ctx, a.link, backend.NoQuorum, func(ctx context.Context) (*extension.StandbyReply, error) {
		if !wait(ctx, other.link.left(paused)) || other.link.left(cut) > 0 {
			return nil, errors.New("the agent does not answer")
		}
		return other.answer(ctx, read), nil
	})
}

// readAbandoned has the standbys read without a pause while clients hang up on the active server's writes.
func (w *socketWorld) readAbandoned() {
	active := w.activeHost()
	ctx, stop := context.WithCancel(w.ctx)
	defer stop()
	for _, h := range w.hosts {
		r := h.role.Load()
		if h == active || r == nil {
			continue
		}
		h.background.Go(func() {
			for wait(ctx, w.upTo(10*time.Millisecond)) && r.serving() {
				r.read(func() ([]finding, error) { return r.readKey(w.IntN(hostKeys)) })
			}
		})
	}
	w.cancelRequests()
}
