package command

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

const howToGiveToken = "provide one with -token-file, CHORD_TOKEN_FILE or CHORD_TOKEN"

// explainHidden keeps an ACL-filtered listing from being mistaken for a complete one. Call it after a
// request for a list of things that returned shown items. It returns an error if the request had no token
// and the anonymous token has no policies. Otherwise it notes on standard error that items may be missing.
func (a *clientFlags) explainHidden(ctx context.Context, agent *httpapi.Client, things string, shown int) error {
	return a.explainHiddenAs(ctx, agent, agent.Hidden(), things, shown)
}

// explainHiddenAs is like explainHidden, for a value that agent.Hidden returned earlier.
func (a *clientFlags) explainHiddenAs(
	ctx context.Context, agent *httpapi.Client, hidden httpapi.Hidden, things string, shown int,
) (err error) {
	switch hidden {
	case httpapi.HiddenByRules:
		_, err = fmt.Fprintf(a.stderr, "%s that the token may not read are left out\n", things)
	case httpapi.HiddenUntold:
		if shown > 0 {
			return nil // the anonymous token was deliberately granted access
		}
		if self, err := agent.Token(ctx, "self"); err == nil && len(self.Policies) == 0 {
			return backend.Errorf(backend.Unauthorized, "", "Permission denied: %s are hidden because the request has no token; %s", things, howToGiveToken)
		}
		_, err = fmt.Fprintf(a.stderr, "%s may be hidden because the request has no token; %s\n", things, howToGiveToken)
	}
	return err
}
