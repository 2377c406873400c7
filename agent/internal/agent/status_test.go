package agent

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

func messages(all []problem.Problem) string {
	var lines []string
	for _, p := range all {
		lines = append(lines, p.Message)
	}
	return strings.Join(lines, "\n")
}

// awaitKind waits until the status and the metrics both have a kind, or both lack it.
func awaitKind(t *testing.T, n *Node, kind *problem.Kind, present bool) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		isKind := func(d ringadmin.Diagnostic) bool { return d.Kind == kind.Name }
		require.Equal(c, present, slices.ContainsFunc(problem.In(n.Health(), kind.Severity), isKind), "in status")
		scrape := httptest.NewRecorder()
		n.metrics.handler.ServeHTTP(scrape, httptest.NewRequest("GET", "/metrics", nil))
		series := fmt.Sprintf("chord_problems_by_kind{kind=%q,severity=%q} 1", kind.Name, kind.Severity)
		require.Equal(c, present, strings.Contains(scrape.Body.String(), series), "in the metrics")
	}, time.Minute, 10*time.Millisecond, kind.Name)
}

func TestCertificateOfAnotherMemberIsAProblem(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP("127.0.0.2")} })
	n := openEmbedded(t, i.settings())
	awaitKind(t, n, problem.CertificateWrongHost, true)
	awaitNotice(t, n, "not valid for this member's address, 127.0.0.1", true)
	i.issue(t, 8, year, nil)
	n.certificates[0].requestReload()
	awaitKind(t, n, problem.CertificateWrongHost, false)
}

func TestSnapshotsBesideTheDataAreAWarning(t *testing.T) {
	dir := t.TempDir()
	n := openEmbedded(t, map[string]string{"data_dir": filepath.Join(dir, "data"), "snapshot_dir": filepath.Join(dir, "saved")})
	awaitKind(t, n, problem.SnapshotsLocal, true)
	require.Nil(t, n.Health().Problems)

	other := &backup.Registry{Jobs: n.backups.Jobs, Node: "other"}
	other.SetOwn(ringadmin.SnapshotSchedule{Name: "other", Target: "s3://bucket", IntervalSeconds: 3600})
	require.NoError(t, other.Update(t.Context(), nil))
	require.NoError(t, n.backups.Update(t.Context(), nil))
	require.Len(t, n.backups.Schedules(), 2)
	require.Contains(t, fmt.Sprint(n.diagnoseSnapshots()), "same file system", "this node may save every snapshot")

	command := ringadmin.SnapshotSchedule{Name: "workstation", Target: "/backups", IntervalSeconds: 3600}
	require.NoError(t, n.ReportSnapshotSchedule(t.Context(), command))
	awaitKind(t, n, problem.SnapshotsLocal, false)
}

func TestStatusConfirmsThatNoServerIsActive(t *testing.T) {
	n := openEmbedded(t, nil)
	<-n.Ready()
	require.EventuallyWithT(t, func(c *assert.CollectT) { // A busy machine may miss confirmTimeout.
		n.hostClusters.Store(&[]ringadmin.HostCluster{{Prefix: "deleted/"}})
		status, err := n.Status(t.Context())
		require.NoError(c, err)
		require.Nil(c, status.HostClusters)
	}, time.Minute, 10*time.Millisecond)
}

func TestAbsentServerIsReportedOnceItsClusterHasData(t *testing.T) {
	var n Node
	absent := ringadmin.HostStatus{State: ringadmin.HostAbsent, Prefix: "prod/"}
	require.Empty(t, n.diagnoseHost("a", absent))
	n.hostClusters.Store(&[]ringadmin.HostCluster{{Prefix: "staging/", Active: true}})
	require.Empty(t, n.diagnoseHost("a", absent))
	n.hostClusters.Store(&[]ringadmin.HostCluster{{Prefix: "prod/"}, {Prefix: "staging/", Active: true}})
	require.Equal(t, problem.NoServer, n.diagnoseHost("a", absent)[0].Kind)
	n.hostClusters.Store(&[]ringadmin.HostCluster{{Prefix: "prod/", Active: true}})
	require.Equal(t, problem.ServerAbsent, n.diagnoseHost("a", absent)[0].Kind)
	require.NotEqual(t, n.diagnoseHost("a", absent), n.diagnoseHost("b", absent), "status merges equal reports")
	require.Empty(t, n.diagnoseHost("a", ringadmin.HostStatus{State: ringadmin.HostStandby, Prefix: "prod/"}))
}

func TestSealedServersAreReported(t *testing.T) {
	var n Node
	sealed := ringadmin.HostStatus{State: ringadmin.HostConnected}
	require.Empty(t, n.diagnoseHost("a", sealed), "the cluster is not initialized")
	require.Empty(t, n.diagnoseClusters())
	n.hostClusters.Store(&[]ringadmin.HostCluster{{}})
	require.Equal(t, problem.NoServer, n.diagnoseHost("a", sealed)[0].Kind)
	require.Equal(t, problem.NoServer, n.diagnoseClusters()[0].Kind)
	n.hostClusters.Store(&[]ringadmin.HostCluster{{Active: true}})
	require.Equal(t, problem.ServerNotReady, n.diagnoseHost("a", sealed)[0].Kind)
	require.Empty(t, n.diagnoseClusters())
}

func TestStatusDoesNotTakeUnknownServersForHealthy(t *testing.T) {
	opened := openEmbedded(t, nil)
	<-opened.Ready()
	_, err := opened.Put(t.Context(), "core/keyring", []byte("sealed"), backend.PutOptions{})
	require.NoError(t, err)
	// This node has not begun to follow the servers, as just after a start.
	n := &Node{Instance: opened.Instance, audit: opened.audit, logWriter: opened.logWriter, hostPrefixes: []string{""}}
	status, err := n.Status(t.Context())
	require.NoError(t, err)
	require.NotEmpty(t, problem.In(status, ringadmin.SeverityProblem))
}
