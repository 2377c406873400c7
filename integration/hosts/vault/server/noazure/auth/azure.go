// Package azure leaves the Azure auth method out of the test server. Its client for Microsoft Graph is a third of
// all the code that Vault compiles.
package azure

import (
	"context"
	"errors"

	"github.com/hashicorp/vault/sdk/logical"
)

// Factory refuses to mount the plugin.
func Factory(context.Context, *logical.BackendConfig) (logical.Backend, error) {
	return nil, errors.New("this test server was built without the Azure plugins; use an official Vault binary")
}
