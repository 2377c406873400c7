package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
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
		loaded, err := Load(Layer{Values: c.settings, Label: func(key string) string { return key }}, []string{phrase.HostUnattended}, c.place)
		require.NoError(t, err)
		require.Equal(t, c.floor, loaded.node.Floor, c)
		require.Equal(t, c.handsOver, loaded.handsOver(), c)
	}
}

// An adapter of 0.7.0 says nothing about itself, and is upgraded by replacing only its plugin.
func TestPluginOfAnotherHostKeepsItsPlace(t *testing.T) {
	for _, environ := range [][]string{nil, {phrase.HostAttended}} {
		c, err := Load(Layer{Values: map[string]string{"data_dir": "d"}, Label: func(key string) string { return key }}, environ, InPlugin)
		require.NoError(t, err)
		require.False(t, c.handsOver())
	}
}
