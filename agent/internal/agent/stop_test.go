package agent

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFloor(t *testing.T) {
	for _, c := range []struct {
		place     Place
		settings  map[string]string
		floor     int
		handsOver bool
	}{
		{InPlugin, map[string]string{"data_dir": "d"}, 3, true},
		{InPlugin, map[string]string{"data_dir": "d", "seeds": "127.0.0.1:1"}, 3, true},
		{InPlugin, map[string]string{"data_dir": "d", "seeds": "127.0.0.1:1", "expect": "5"}, 5, true},
		{InPlugin, map[string]string{"data_dir": "d", "seeds": "127.0.0.1:1", "expect": "1"}, 1, true},
		{InPlugin, map[string]string{"data_dir": "d", "leave_on_stop": "false"}, 0, false},
		{InPlugin, map[string]string{"data_dir": "d", "leave_on_stop": "true"}, 0, false},
		{InPlugin, map[string]string{"seeds": "127.0.0.1:1"}, 0, false},
		{Standalone, map[string]string{"data_dir": "d"}, 0, false},
		{Standalone, map[string]string{"data_dir": "d", "leave_on_stop": "auto"}, 3, true},
		{Standalone, map[string]string{"memory": "true"}, 0, true},
		{Embedded, map[string]string{"data_dir": "d"}, 0, false},
	} {
		loaded, err := Load(Layer{Values: c.settings, Label: func(key string) string { return key }}, nil, c.place)
		require.NoError(t, err)
		require.Equal(t, c.floor, loaded.node.Floor, c)
		require.Equal(t, c.handsOver, loaded.handsOver(), c)
	}
}
