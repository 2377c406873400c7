package server

import (
	"context"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// maxIntervalSeconds bounds the interval of a reported schedule to a year.
const maxIntervalSeconds = 366 * 24 * 3600

// scheduleRegistry is an Admin that tracks who saves snapshots periodically.
type scheduleRegistry interface {
	ReportSnapshotSchedule(ctx context.Context, s backend.SnapshotSchedule) error
	ForgetSnapshotSchedule(ctx context.Context, name, target string) error
}

// reportSchedule handles PUT /v1/snapshot/schedule.
func (h *Handler) reportSchedule(w http.ResponseWriter, r *http.Request) error {
	var s backend.SnapshotSchedule
	if err := strictJSON.read(w, r, &s); err != nil {
		return err
	}
	if s.IntervalSeconds < 1 || s.IntervalSeconds > maxIntervalSeconds {
		return backend.Errorf(backend.Invalid, "", "interval_seconds is %v; expected 1 to %d", s.IntervalSeconds, maxIntervalSeconds)
	}
	return h.changeSchedule(w, r, s.Name, func(in scheduleRegistry) error { return in.ReportSnapshotSchedule(r.Context(), s) })
}

// forgetSchedule handles DELETE /v1/snapshot/schedule.
func (h *Handler) forgetSchedule(w http.ResponseWriter, r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	return h.changeSchedule(w, r, q.Get("name"), func(in scheduleRegistry) error {
		return in.ForgetSnapshotSchedule(r.Context(), q.Get("name"), q.Get("target"))
	})
}

func (h *Handler) changeSchedule(w http.ResponseWriter, r *http.Request, name string, change func(scheduleRegistry) error) error {
	registry, ok := h.cfg.Admin.(scheduleRegistry)
	switch {
	case !ok:
		return backend.Errorf(backend.Invalid, "", "this agent does not track snapshot schedules")
	case name == "":
		return backend.Errorf(backend.Invalid, "", "name is empty; give the name of the machine that saves the snapshots")
	}
	callerOf(r.Context()).recordChange(acl.WithoutSecrets(name))
	if err := change(registry); err != nil {
		return wire.ClassifyError(err, "", true)
	}
	return writeJSON(w, r, http.StatusOK, true)
}
