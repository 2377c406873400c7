package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/command/internal/throwaway"
)

func TestOpenStepsNameTheNamespace(t *testing.T) {
	printed := func(namespaces ...throwaway.Namespace) string {
		var out strings.Builder
		openSteps{program: "bao", address: "A", namespaces: namespaces}.print(&out)
		return out.String()
	}
	require.NotContains(t, printed(), "namespace")
	plain, sealed := throwaway.Namespace{}, throwaway.Namespace{HasOwnSeal: true}
	require.Contains(t, printed(plain), "BAO_ADDR=A bao read -namespace=NAMESPACE -format=json -field=data MOUNT/data/NAME | bao kv put -namespace=NAMESPACE MOUNT/NAME -")
	require.NotContains(t, printed(plain), "unseal")
	require.Regexp(t, `(?s)unseal -namespace=/ NS1\n.*unseal -namespace=NS1/NS2 NS3\n.*read -namespace=NS1/NS2/NS3 `, printed(sealed, plain, sealed))
}
