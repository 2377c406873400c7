package plugin

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFieldsBecomeSettings(t *testing.T) {
	others := map[string]string{"zone": "z"}
	settings, err := Config{
		DataDir: "d", Seeds: []string{"a:1", "b"}, Expect: 3, Secret: "s", Name: "n", GossipAddr: "a:1", Memory: true, Configuration: others,
	}.settings()
	require.NoError(t, err)
	require.Equal(t, map[string]string{
		"data_dir": "d", "seeds": "a:1,b", "expect": "3", "secret": "s", "name": "n", "gossip_addr": "a:1", "memory": "true", "zone": "z",
	}, settings)
	require.Len(t, others, 1)

	settings, err = Config{}.settings()
	require.NoError(t, err)
	require.Empty(t, settings)
}

func TestSettingGivenTwice(t *testing.T) {
	_, err := Config{Expect: 3, Secret: "sesame", Configuration: map[string]string{"expect": "3"}, Env: []string{"CHORD_SECRET=sesame"}}.settings()
	require.EqualError(t, err, "both Config.Expect and expect in Config.Configuration are set; give only one\n"+
		"both Config.Secret and CHORD_SECRET in Config.Env are set; give only one")
}
