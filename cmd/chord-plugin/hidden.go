package main

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

const howToGiveToken = "give one with -token-file, CHORD_TOKEN_FILE or CHORD_TOKEN"

// explainHidden keeps a filtered answer from passing for all that there is. It follows a request
// for a list of things, of which shown came back. If the request had no token and nothing is open
// without one, it returns an error; otherwise it says on standard error what may be missing.
func (a *asking) explainHidden(ctx context.Context, agent *httpapi.Client, things string, shown int) (err error) {
	switch agent.Hidden() {
	case httpapi.HiddenByRules:
		_, err = fmt.Fprintf(a.stderr, "%s that the token may not read are left out\n", things)
	case httpapi.HiddenUntold:
		if shown > 0 {
			return nil // the anonymous token was given rights on purpose
		}
		if self, err := agent.Token(ctx, "self"); err == nil && len(self.Policies) == 0 {
			return backend.Errorf(backend.Unauthorized, "", "Permission denied: %s are hidden because the request has no token; %s", things, howToGiveToken)
		}
		_, err = fmt.Fprintf(a.stderr, "%s may be hidden because the request has no token; %s\n", things, howToGiveToken)
	}
	return err
}
