package hostkeys_test

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

func TestIsNamespaceKeyring(t *testing.T) {
	const namespace = "namespaces/0b9f7c1e-52d4-8a36-f1c0-7d2e9a4b6c38/"
	for key, want := range map[string]bool{
		namespace + "core/keyring":           true,
		"core/keyring":                       false,
		namespace + "core/keyring/old":       false,
		namespace + "logical/x/core/keyring": false,
		"namespaces/team/core/keyring":       false,
	} {
		got := hostkeys.IsNamespaceKeyring(key)
		if got != want {
			t.Errorf("IsNamespaceKeyring(%q) = %t, want %t", key, got, want)
		}
	}
}
