package throwaway

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A sealsServer records its requests, and refuses one.
type sealsServer struct {
	got     []string
	refuses string
}

func (s *sealsServer) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	rest, verb := path.Split(r.URL.Path)
	request := strings.TrimSpace(verb + " " + r.Header.Get("X-Vault-Namespace") + path.Base(rest) + " " + string(body))
	s.got = append(s.got, request)
	if request == s.refuses {
		return &http.Response{StatusCode: http.StatusBadRequest, Body: http.NoBody}, err
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, err
}

func TestNamespacesAreUnsealedAnewInEachTerm(t *testing.T) {
	var log strings.Builder
	server := &sealsServer{refuses: "unseal team wrong"}
	o := &reopener{toServer: server, log: &log}
	unseal := func(parent, name, key string) error {
		r := httptest.NewRequest(http.MethodPut, "/v1/sys/namespaces/"+name+"/unseal", strings.NewReader(key))
		r.Header.Set("X-Vault-Namespace", parent)
		_, err := o.RoundTrip(r)
		return err
	}
	requestsIn := func(term string) []string {
		server.got = nil
		o.reopen(t.Context(), term)
		return server.got
	}
	require.Empty(t, requestsIn("1"))
	for _, key := range []string{"mistyped", "wrong", "a", "b"} {
		require.NoError(t, unseal("", "team", key))
	}
	require.NoError(t, unseal("team/", "team", "c"))
	require.Error(t, unseal("", "team", strings.Repeat("x", maxUnsealSize+1)))
	require.Empty(t, requestsIn("1"))
	require.Equal(t, []string{"seal team", "unseal team a", "unseal team b", "seal team/team", "unseal team/team c"}, requestsIn("2"))
	require.Empty(t, log.String())

	server.refuses = "unseal team b" // as after a rekey
	requestsIn("3")
	require.Contains(t, log.String(), "Unseal it again")
	require.Empty(t, requestsIn("4"))

	for range maxUnseals + 1 {
		require.NoError(t, unseal("", "team", "a"))
	}
	require.Len(t, o.unseals, maxUnseals)
}
