//go:build guide

package guide

import (
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/require"
)

// startFirstRing starts the ring that the standby follows. It shares the standby's machine, so that a directory can
// stand in for the bucket. The script reads the recipient of the files.
const startFirstRing = `install -d -o _chord-plugin /srv/prod
systemd-run --unit=prod --uid=_chord-plugin chord-plugin agent -name prod -ring-name prod -data-dir /srv/prod/data \
	-gossip-addr 127.0.0.1:7001 -mesh-addr 127.0.0.1:7002 -http-addr 127.0.0.1:7003 \
	-snapshot-dir /srv/prod/backups -snapshot-interval 1m -snapshot-increment 1s -snapshot-recipients "$(cat)"`

// TestGuideStandby runs the package's follower beside a ring with TLS and ACLs, and promotes that ring.
func TestGuideStandby(t *testing.T) {
	l := newLab(t)
	w := l.workstation
	m := l.addMachine(t, "10.0.0.1")
	w.must(t, "sudo apt install ./chord-plugin_*.deb")
	w.must(t, "chord-plugin init -ring-name west 10.0.0.1")
	w.must(t, "scp chord-plugin_*.deb 10.0.0.1.bundle 10.0.0.1:")
	m.must(t, "sudo apt install ./chord-plugin_*.deb")
	m.must(t, "sudo chord-plugin setup 10.0.0.1.bundle")

	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	m.mustRoot(t, key.String(), "cat >/home/admin/backup.key")
	m.mustRoot(t, key.Recipient().String(), startFirstRing)
	m.awaitSuccess(t, "chord-plugin kv put -http-addr 127.0.0.1:7003 app/key followed")
	m.awaitSuccess(t, "sudo chord-plugin snapshot revert -http-addr 127.0.0.1:7003 -at latest -prefix app/ -identity backup.key "+
		"/srv/prod/backups 2>&1 | grep 'unchanged: 1'")

	follower := blocksOf(t, "standby.md", "Set up a standby ring")[0]
	follower.text = strings.ReplaceAll(follower.text, "s3://backups/prod", "/srv/prod/backups")
	m.follow(t, follower)
	w.awaitSuccess(t, "chord-plugin status | grep '^standby of .*prod at '")
	w.awaitSuccess(t, "chord-plugin status -check")

	m.mustRoot(t, "", "systemctl stop prod")
	m.must(t, "sudo chord-plugin snapshot restore -at latest -take-over -yes -identity backup.key /srv/prod/backups")
	require.Contains(t, w.must(t, "chord-plugin kv get app/key"), "followed")

	m.mustRoot(t, "", "systemctl stop chord-plugin")
	m.must(t, "(sudo chord-plugin status || true) 2>&1 | grep 'member is not running; see systemctl status'")
}
