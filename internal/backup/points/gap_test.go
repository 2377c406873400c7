package points

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

func TestExplainsGap(t *testing.T) {
	const busy, slow = 5 * time.Second, 10 * time.Minute
	for _, test := range []struct {
		steps []time.Duration
		gap   time.Duration
		want  bool
	}{
		{nil, time.Minute, true},
		{nil, 30 * time.Minute, false},
		{[]time.Duration{busy, busy}, 65 * time.Second, true}, // The ring has become idle.
		{[]time.Duration{busy, busy}, 75 * time.Second, false},
		{[]time.Duration{busy, time.Hour}, 10 * time.Minute, false}, // An earlier gap is no pace.
		{[]time.Duration{slow, slow}, 11 * time.Minute, true},
		{[]time.Duration{slow, slow}, 15 * time.Minute, false},
	} {
		last := &Point{ID: "first", At: time.Unix(0, 0), link: &backup.Link{}}
		c := &Catalog{byID: map[string]*Point{last.ID: last}}
		for i, step := range test.steps {
			last = &Point{ID: fmt.Sprint(i), At: last.At.Add(step), link: &backup.Link{Parent: last.ID}}
			c.byID[last.ID] = last
		}
		require.Equal(t, test.want, c.ExplainsGap(last, last.At.Add(test.gap)), test)
	}
}
