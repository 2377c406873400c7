package server

import (
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

func (h *Handler) zoneAdmin() (ringadmin.ZoneAdmin, error) {
	admin, ok := h.unchecked.(ringadmin.ZoneAdmin)
	if !ok {
		return nil, backend.Errorf(backend.Invalid, "", "the backend of this agent has no zones")
	}
	return admin, nil
}

// zones handles GET /v1/ring/zones.
func (h *Handler) zones(w http.ResponseWriter, r *http.Request) error {
	admin, err := h.zoneAdmin()
	if err != nil {
		return err
	}
	report, err := admin.Zones(r.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, r, http.StatusOK, report)
}

// confirmZones handles POST /v1/ring/zones/confirm. It responds once the change has started.
func (h *Handler) confirmZones(w http.ResponseWriter, r *http.Request) error {
	var req wire.ZoneConfirmation
	if err := strictJSON.read(w, r, &req); err != nil {
		return err
	}
	if req.ID == "" {
		return backend.Errorf(backend.Invalid, "", `id is empty: say which change to confirm, as in {"id":"1a2b3c4d"}; GET /v1/ring/zones shows the one that is waiting`)
	}
	admin, err := h.zoneAdmin()
	if err != nil {
		return err
	}
	callerOf(r.Context()).recordChange(acl.WithoutSecrets(req.ID))
	epoch, err := admin.ConfirmZones(r.Context(), req.ID)
	if err != nil {
		return wire.ClassifyError(err, "", true)
	}
	return writeJSON(w, r, http.StatusOK, wire.ZoneConfirmed{Epoch: epoch})
}
