package httpapi

import (
	"net/url"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/valuelimit"
)

func init() {
	valuelimit.Lift = func(backend any) {
		if c, ok := backend.(*Client); ok {
			c.ringLimit.Store(true)
			c.forgetLimits()
		}
	}
}

// limitQuery returns a query that selects the client's size limit for values.
func (c *Client) limitQuery() url.Values {
	query := url.Values{}
	if c.ringLimit.Load() {
		query.Set(wire.ParamRingLimit, "")
	}
	return query
}
