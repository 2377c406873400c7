package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup/points"
)

const (
	uuid      = "98a8da70-3c1e-7b52-0d4f-6a1b9e07c2d5"
	mount     = "logical/" + uuid + "/"
	namespace = "namespaces/" + uuid + "/"
)

func TestFolderOfAKey(t *testing.T) {
	for key, want := range map[string]string{
		mount + uuid + "/metadata/x":             "mount " + uuid + " (kv version 2)",
		mount + uuid + "/versions/x":             "",
		mount + "packer/buckets/7":               "mount " + uuid + " (identities)",
		mount + "sys/token/a":                    "mount " + uuid,
		"a/b/" + namespace + mount + "db":        "mount " + uuid + " in a/b/" + namespace,
		"auth/" + uuid + "/user/u":               "auth/" + uuid + "/ (an auth method)",
		"core/mounts":                            "core/mounts (the list of mounts)",
		namespace + "core/mounts/" + uuid:        namespace + "core/mounts (the list of mounts)",
		"vault/sys/policy/reader":                "vault/sys/policy/ (policies)",
		"core/audit":                             "core/",
		"app/core/settings":                      "app/",
		"name":                                   "keys outside any folder",
		"sys/token/id/h1":                        "",
		"vault/" + namespace + "sys/expire/id/x": "",
		"core/lock":                              "",
	} {
		var l Log
		require.Equal(t, want != "", l.Selects(key), key)
		require.True(t, (&Log{All: true}).Selects(key))
		if want != "" {
			require.Equal(t, want, l.folderOf(key).Title())
		}
	}
	require.False(t, (&Log{Only: uuid[:8]}).Selects("app/"+uuid))
}

func TestLossesStandOut(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0).UTC() }
	steps := func(l *Log) []*Step {
		l.Add(points.Change{Key: mount + "old", Event: points.Present})
		l.Add(points.Change{Key: "unchanged/k", Event: points.Present})
		for i, event := range []points.Event{points.Created, points.Created, points.Overwritten, points.Created, points.Deleted} {
			l.Add(points.Change{Key: mount + "k", Event: event, After: at(i), Until: at(i + 1)})
		}
		folders := l.Folders()
		require.Len(t, folders, 1)
		return folders[0].Steps
	}
	require.Equal(t, []*Step{
		{After: at(0), Until: at(2), Created: 2, Left: 3},
		{After: at(2), Until: at(3), Overwritten: 1, Left: 3},
		{After: at(3), Until: at(4), Created: 1, Left: 4},
		{After: at(4), Until: at(5), Deleted: 1, Left: 3},
	}, steps(&Log{}))
	require.Equal(t, []*Step{
		{After: at(4), Until: at(5), Deleted: 1, Left: 3, Keys: []KeyEvent{{mount + "k", points.Deleted}}},
	}, steps(&Log{OnlyDeletions: true, WithKeys: true}))
}
