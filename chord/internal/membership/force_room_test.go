package membership

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// The ring has five members, and the first survivor has room for 100 MiB.
func TestCheckRoom(t *testing.T) {
	for name, test := range map[string]struct {
		replicas             int
		survivorsMiB         []uint64
		full, unpurged, fits bool
	}{
		"equal replicas":              {replicas: 5, survivorsMiB: []uint64{10000, 10800}, full: true, fits: true},
		"a replica that is behind":    {replicas: 5, survivorsMiB: []uint64{1000, 1500}, full: true},
		"a peer that missed deletes":  {replicas: 5, survivorsMiB: []uint64{1000, 1500}, fits: true},
		"deletes that it missed":      {replicas: 3, survivorsMiB: []uint64{600, 60, 60}, fits: true},
		"a larger share":              {replicas: 3, survivorsMiB: []uint64{600, 600, 600}},
		"a larger share of few keys":  {replicas: 3, survivorsMiB: []uint64{60, 60, 60}, fits: true},
		"keys that are not purged":    {replicas: 3, survivorsMiB: []uint64{600, 600, 600}, unpurged: true, fits: true},
		"one survivor copies nothing": {replicas: 3, survivorsMiB: []uint64{60000}, fits: true},
	} {
		t.Run(name, func(t *testing.T) {
			conf := &ring.Configuration{New: ring.Side{Replicas: test.replicas}}
			replies := map[ring.ID]*ProgressReply{}
			var drop []ring.ID
			for i := range 5 {
				m := ring.Member{ID: ring.NodeID([]byte{byte(i)}), Name: fmt.Sprint("m", i), Tokens: ring.DefaultTokens}
				conf.New.Members = append(conf.New.Members, m)
				if i < len(test.survivorsMiB) {
					replies[m.ID] = &ProgressReply{Full: test.full, Clean: !test.unpurged, DataBytes: test.survivorsMiB[i] << 20}
				} else {
					drop = append(drop, m.ID)
				}
			}
			require.NoError(t, checkRoom(conf, conf.Force(drop), replies), "0.4.0 does not report its room")

			replies[conf.New.Members[0].ID].Room = 100 << 20
			err := checkRoom(conf, conf.Force(drop), replies)
			if test.fits {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, `"m0" would have to copy`)
			}
		})
	}
}
