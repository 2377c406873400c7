package agent

import (
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestFailedReloadIsAProblem(t *testing.T) {
	n := openEmbedded(t, nil)
	n.Reload(func() (*Config, error) { return nil, errors.New("a typo") }, hclog.NewNullLogger())
	awaitNotice(t, n, "could not start again: a typo", true)
	n.Reload(func() (*Config, error) { return Load(fromHost(nil), nil, Embedded) }, hclog.NewNullLogger())
	awaitNotice(t, n, "could not start again", false)
}
