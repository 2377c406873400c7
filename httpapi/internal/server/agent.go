package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// HealthReporter mirrors httpapi.HealthReporter, which documents the method.
type HealthReporter interface {
	Health() *ringadmin.Status
}

// briefStatus returns the status for routes that need no token, and so must not cause work on the disk.
func (h *Handler) briefStatus(ctx context.Context) (*ringadmin.Status, error) {
	if reporter, ok := h.cfg.Admin.(HealthReporter); ok {
		return reporter.Health(), nil
	}
	return h.cfg.Admin.Status(ctx)
}

// leader returns this node's address, because every node can serve every key. Without a quorum it returns
// "", as Consul does without a leader.
func (h *Handler) leader(w http.ResponseWriter, r *http.Request) error {
	if _, err := wire.ParseQuery(r); err != nil {
		return err
	}
	status, err := h.briefStatus(r.Context())
	if err != nil {
		return err
	}
	addr := ""
	if status.Quorum {
		addr = status.MeshAddr
	}
	return writeJSON(w, r, http.StatusOK, addr)
}

// peers returns the addresses of the ring's members, including dead ones.
func (h *Handler) peers(w http.ResponseWriter, r *http.Request) error {
	if _, err := wire.ParseQuery(r); err != nil {
		return err
	}
	ring, err := h.cfg.Admin.Ring(r.Context())
	if err != nil {
		return err
	}
	addrs := make([]string, len(ring.Members))
	for i, m := range ring.Members {
		addrs[i] = m.Addr
	}
	return writeJSON(w, r, http.StatusOK, addrs)
}

func (h *Handler) self(w http.ResponseWriter, r *http.Request) error {
	status, err := h.cfg.Admin.Status(r.Context())
	if err != nil {
		return err
	}
	hideDroppedKeys(r.Context(), status)
	name := cmp.Or(h.cfg.NodeName, status.Name)
	state := "alive"
	if status.State == "stopping" {
		state = "left"
	}
	stats := h.Stats()
	return writeJSON(w, r, http.StatusOK, wire.AgentSelf{
		Config: wire.AgentConfig{
			Datacenter: h.cfg.Datacenter, NodeName: name, NodeID: status.ID,
			Server: status.Role == "member", Version: status.Version,
		},
		Member: wire.NewAgentMember(ringadmin.Member{
			Name: name, ID: status.ID, Role: status.Role, Zone: status.Zone, State: state, Version: status.Version,
			GossipAddr: status.GossipAddr, MeshAddr: status.MeshAddr, HTTPAddr: status.HTTPAddr,
		}),
		Stats: map[string]map[string]string{"http": {
			"requests":  strconv.FormatUint(stats.Requests, 10),
			"refused":   strconv.FormatUint(stats.Refused, 10),
			"in_flight": strconv.Itoa(stats.InFlight),
			"limit":     strconv.Itoa(stats.Limit),

			"transactions": strconv.Itoa(stats.Transactions),
		}},
		Chord: status,
	})
}

func (h *Handler) members(w http.ResponseWriter, r *http.Request) error {
	members, err := h.cfg.Admin.Members(r.Context())
	if err != nil {
		return err
	}
	v, err := h.viewer(r.Context())
	if err != nil {
		return err
	}
	out := make([]wire.AgentMember, 0, len(members))
	for _, m := range members {
		if v.Sees(acl.Node, m.Name) {
			out = append(out, wire.NewAgentMember(m))
		}
	}
	return writeJSON(w, r, http.StatusOK, out)
}

// metrics delegates to the Prometheus handler. Consul's JSON format for metrics is not supported.
func (h *Handler) metrics(w http.ResponseWriter, r *http.Request) error {
	if h.cfg.Metrics == nil {
		http.NotFound(w, r)
		return nil
	}
	if format := r.URL.Query().Get("format"); format != "" && format != "prometheus" {
		return backend.Errorf(backend.Invalid, "", "Invalid format %q: use ?format=prometheus", format)
	}
	h.cfg.Metrics.ServeHTTP(w, r)
	return nil
}

// wireHealth is the response of /v1/health.
type wireHealth struct {
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	Quorum bool   `json:"quorum"`
	// The remaining fields are as in ringadmin.Status. Those that name members or zones are set only for a
	// caller that may read this agent.
	MayFail     *int                    `json:"may_fail,omitempty"`
	ZoneMayFail *bool                   `json:"zone_may_fail,omitempty"`
	Zones       *[]ringadmin.ZoneStatus `json:"zones,omitempty"`
	Problems    *[]string               `json:"problems,omitempty"`
	Warnings    *[]string               `json:"warnings,omitempty"`
	Diagnostics *[]ringadmin.Diagnostic `json:"diagnostics,omitempty"`

	Snapshots *[]ringadmin.SnapshotSchedule `json:"snapshots,omitempty"`
}

// healthTimeout bounds the wait for the ring's tokens in a health check, which must respond quickly.
const healthTimeout = 500 * time.Millisecond

// health responds with 200 if this node is ready, and with 503 otherwise. With ?live, the state alone decides.
func (h *Handler) health(w http.ResponseWriter, r *http.Request) error {
	status, err := h.briefStatus(r.Context())
	if err != nil {
		return err
	}
	code := http.StatusOK
	if status.State != "serving" || !status.Ready() && !r.URL.Query().Has("live") {
		code = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", "1")
	}
	out := wireHealth{State: status.State, Reason: cmp.Or(status.Reason, status.NotReady), Quorum: status.Quorum, MayFail: status.MayFail, ZoneMayFail: status.ZoneMayFail}
	ctx, cancel := context.WithTimeout(r.Context(), healthTimeout)
	defer cancel()
	hasDetails := status.Zones != nil || status.Problems != nil || status.Warnings != nil || status.Snapshots != nil
	if hasDetails && callerOf(ctx).may(ctx, acl.Read, acl.Agent, status.Name) == nil {
		out.Zones, out.Problems, out.Warnings, out.Snapshots = status.Zones, status.Problems, status.Warnings, status.Snapshots
		out.Diagnostics = status.Diagnostics
	}
	return writeJSON(w, r, code, out)
}

// wireVersion is the response of /v1/agent/version.
type wireVersion struct{ SHA, BuildDate, HumanVersion, FIPS string }

// agentVersion handles /v1/agent/version. It reports this program's version, not a Consul version.
func (h *Handler) agentVersion(w http.ResponseWriter, r *http.Request) error {
	status, err := h.briefStatus(r.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, r, http.StatusOK, wireVersion{HumanVersion: status.Version})
}

// wireHost is the response of /v1/agent/host. Memory and Disk are null, because they are not measured.
type wireHost struct {
	Memory         *struct{}
	CPU            []wireCPU
	Host           wireMachine
	Disk           *struct{}
	CollectionTime int64
	Errors         []string
}

type wireCPU struct {
	CPU int `json:"cpu"`
}

type wireMachine struct {
	Hostname   string `json:"hostname"`
	OS         string `json:"os"`
	KernelArch string `json:"kernelArch"`
}

// agentHost handles /v1/agent/host, which describes the machine.
func (h *Handler) agentHost(w http.ResponseWriter, r *http.Request) error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	out := wireHost{CPU: make([]wireCPU, runtime.NumCPU()), Host: wireMachine{name, runtime.GOOS, runtime.GOARCH}, CollectionTime: time.Now().UnixNano()}
	for i := range out.CPU {
		out.CPU[i].CPU = i
	}
	return writeJSON(w, r, http.StatusOK, out)
}

// recent handles GET /v1/agent/recent.
func (h *Handler) recent(w http.ResponseWriter, r *http.Request) error {
	if h.cfg.Recent == nil {
		http.NotFound(w, r)
		return nil
	}
	return writeJSON(w, r, http.StatusOK, h.cfg.Recent())
}

// compact handles POST /v1/agent/compact. It responds once this member's store has been compacted.
func (h *Handler) compact(w http.ResponseWriter, r *http.Request) error {
	compactor, ok := h.unchecked.(ringadmin.Compactor)
	if !ok {
		return backend.Errorf(backend.Invalid, "", "the backend of this agent has no store to compact")
	}
	report, err := compactor.Compact(r.Context())
	if err != nil {
		return wire.ClassifyError(err, "", true)
	}
	return writeJSON(w, r, http.StatusOK, report)
}

// nodeName returns the name of this node.
func (h *Handler) nodeName(ctx context.Context) (string, error) {
	if h.cfg.NodeName != "" {
		return h.cfg.NodeName, nil
	}
	status, err := h.cfg.Admin.Status(ctx)
	if err != nil {
		return "", fmt.Errorf("get the name of this node: %w", err)
	}
	return status.Name, nil
}
