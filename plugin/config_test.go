package plugin

import (
	"fmt"
	"log/slog"
	"strings"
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

func TestPrintingHidesCredentials(t *testing.T) {
	cfg := Config{
		DataDir: "/data", Secret: "sesame", Log: slog.Default(),
		Configuration: map[string]string{"recovery_token": "sesame"}, Env: []string{"AWS_SECRET_ACCESS_KEY=sesame", "sesame"},
	}
	for _, v := range []any{cfg, &cfg} {
		var text, json strings.Builder
		slog.New(slog.NewTextHandler(&text, nil)).Info("", "config", v)
		slog.New(slog.NewJSONHandler(&json, nil)).Info("", "config", v)
		for _, out := range []string{fmt.Sprint(v), fmt.Sprintf("%+v", v), fmt.Sprintf("%#v", v), fmt.Sprint([]any{v}), text.String(), json.String()} {
			require.NotContains(t, out, "sesame")
			require.Regexp(t, "/data.*recovery_token.*AWS_SECRET_ACCESS_KEY=", out)
		}
	}
	require.Equal(t, "sesame", cfg.Configuration["recovery_token"])
	require.Equal(t, "AWS_SECRET_ACCESS_KEY=sesame", cfg.Env[0])
}
