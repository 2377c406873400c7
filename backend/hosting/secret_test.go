package hosting

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

const (
	oldSecret = "jf6qpFCnicJ1nDAA0fvWu1fdRn0DwY8IYSuHQCPanRs="
	newSecret = "1w0puTMv+WZ9d0tbbse2raXCr958fc5/e3SMVoKGBE0="
)

// A host passes a list in its stanza as JSON.
func TestSecretInStanza(t *testing.T) {
	for _, mode := range modes() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		open := func(stanza map[string]string) *Store {
			maps.Copy(stanza, mode)
			s, err := Open(stanza, nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, s.Close()) })
			return s
		}
		member := open(map[string]string{"memory": "true", "secret": fmt.Sprintf("[%q,%q]", oldSecret, newSecret)})
		require.NoError(t, member.Put(ctx, "k", []byte("v"), false))
		b, err := member.supervisor.Await(ctx, "", nil)
		require.NoError(t, err)
		status, err := b.(ringadmin.Admin).Status(ctx)
		require.NoError(t, err)
		require.Contains(t, fmt.Sprint(status.Warnings), "a rotation is unfinished")

		client := open(map[string]string{"seeds": status.GossipAddr, "secret": oldSecret + "\n"})
		e, err := client.Get(ctx, "k")
		require.NoError(t, err)
		require.Equal(t, "v", string(e.Value))
	}
}

func TestErrorsHideTheRingsSecret(t *testing.T) {
	for _, mode := range modes() {
		for want, stanza := range map[string]map[string]string{
			"entry 2: not 32 bytes":    {"secret": oldSecret + "," + oldSecret[:40]},
			"entry 1: not 32 bytes":    {"secret": `["` + oldSecret},
			`did you mean "secret"?`:   {"secrets": oldSecret},
			"but gossip_key is set":    {"secret": oldSecret, "gossip_key": oldSecret},
			`invalid value "[hidden]"`: {"timeout": oldSecret},
		} {
			maps.Copy(stanza, mode)
			stanza["memory"] = "true"
			_, err := Open(stanza, nil)
			require.ErrorIs(t, err, backend.ErrInvalid)
			require.ErrorContains(t, err, want)
			require.NotContains(t, err.Error(), oldSecret[:20])
		}
	}
}
