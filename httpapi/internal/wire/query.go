package wire

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Query holds a request's parameters, of which the common ones have been validated.
type Query struct {
	url.Values
	Stale bool
	Index uint64 // the index of a blocking query, or 0
}

// ParseQuery validates the parameters that are common to reads and writes. Its errors use Consul's wording.
func ParseQuery(r *http.Request) (Query, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return Query{}, backend.Errorf(backend.Invalid, "", "Invalid query: %w", err)
	}
	q := Query{Values: values, Stale: values.Has("stale")}
	if q.Stale && q.Has("consistent") {
		return q, backend.Errorf(backend.Invalid, "", "Cannot specify ?stale with ?consistent, conflicting semantics.")
	}
	if wait := q.Get("wait"); wait != "" {
		if _, err := time.ParseDuration(wait); err != nil {
			return q, backend.Errorf(backend.Invalid, "", "Invalid wait time")
		}
	}
	if index := q.Get("index"); index != "" {
		if q.Index, err = strconv.ParseUint(index, 10, 64); err != nil {
			return q, backend.Errorf(backend.Invalid, "", "Invalid index")
		}
	}
	dc := q.Get("datacenter") // It takes precedence over dc, as in Consul.
	if dc == "" {
		dc = q.Get("dc")
	}
	if dc != "" && dc != datacenterOf(r.Context()) {
		return q, &statusError{http.StatusInternalServerError, backend.Errorf(backend.Invalid, "", "No path to datacenter")}
	}
	for _, name := range []string{"ns", "partition"} {
		if q.Get(name) != "" {
			return q, backend.Errorf(backend.Invalid, "", "Invalid query parameter: %q - namespaces and partitions do not exist here", name)
		}
	}
	for _, name := range []string{"X-Consul-Namespace", "X-Consul-Partition"} {
		if r.Header.Get(name) != "" {
			return q, backend.Errorf(backend.Invalid, "", "Invalid header: %q - namespaces and partitions do not exist here", name)
		}
	}
	return q, nil
}

type datacenterKey struct{}

// WithDatacenter returns the context for a request to an agent in the named datacenter. ParseQuery rejects
// requests for any other.
func WithDatacenter(ctx context.Context, name string) context.Context {
	if name == Datacenter {
		return ctx
	}
	return context.WithValue(ctx, datacenterKey{}, name)
}

func datacenterOf(ctx context.Context) string {
	if name, ok := ctx.Value(datacenterKey{}).(string); ok {
		return name
	}
	return Datacenter
}

// CheckExclusive returns an error if more than one of the named parameters is present.
func (q Query) CheckExclusive(names ...string) error {
	given := url.Values{} // The full query may contain a token.
	for _, name := range names {
		if q.Has(name) {
			given.Set(name, q.Get(name))
		}
	}
	if len(given) > 1 {
		return backend.Errorf(backend.Invalid, "", "Conflicting flags: %v", given.Encode())
	}
	return nil
}

// Uint parses the named parameter as a number. As in Consul, a malformed value yields status 500 with the
// message of strconv.
func (q Query) Uint(name string) (n uint64, given bool, err error) {
	if !q.Has(name) {
		return 0, false, nil
	}
	n, err = strconv.ParseUint(q.Get(name), 10, 64)
	if err != nil {
		return 0, true, &statusError{http.StatusInternalServerError, backend.Errorf(backend.Invalid, "", "%w", err)}
	}
	return n, true, nil
}

// ownUint is like Uint for a parameter that Consul does not have. A malformed value yields status 400.
func (q Query) ownUint(name string) (uint64, error) {
	n, _, err := q.Uint(name)
	if err != nil {
		return 0, backend.Errorf(backend.Invalid, "", "Invalid %s %q: give a whole number of up to 64 bits", name, q.Get(name))
	}
	return n, nil
}

// Fence returns the fence of a write, or the zero value if it has none.
func (q Query) Fence() (backend.Fence, error) {
	token, err := q.ownUint("fence_token")
	return backend.Fence{Key: q.Get("fence_key"), Token: token}, err
}

// expiresAfter returns the value of ?expires_after, or 0 if it is absent.
func (q Query) expiresAfter() (time.Duration, error) {
	text := q.Get("expires_after")
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, backend.Errorf(backend.Invalid, "", "Invalid expires_after %q: give a duration, for example 30s", text)
	}
	return d, nil
}

// PutOptions returns the options of a PUT, except for ?cas.
func (q Query) PutOptions() (opts backend.PutOptions, err error) {
	if opts.Flags, _, err = q.Uint("flags"); err != nil {
		return opts, err
	}
	if opts.ExpiresAfter, err = q.expiresAfter(); err != nil {
		return opts, err
	}
	opts.Fence, err = q.Fence()
	return opts, err
}

// Condition returns the condition that ?cas specifies.
func (q Query) Condition() (backend.Condition, error) {
	n, given, err := q.Uint("cas")
	if err != nil || !given {
		return backend.Condition{}, err
	}
	return backend.IfIndex(n), nil
}

// IsRead reports whether method is GET or HEAD.
func IsRead(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// ListQuery returns the listing that the parameters request.
func (q Query) ListQuery() (backend.ListQuery, error) {
	list := backend.ListQuery{
		Prefix: q.Get("prefix"), Separator: q.Get("separator"), After: q.Get("after"), Values: q.Has("values"),
	}
	if limit := q.Get("limit"); limit != "" {
		var err error
		if list.Limit, err = strconv.Atoi(limit); err != nil {
			return list, backend.Errorf(backend.Invalid, "", "Invalid limit %q: give a number of items, or 0 for all", limit)
		}
	}
	if bytes := q.Get("bytes"); bytes != "" {
		var err error
		list.Bytes, err = strconv.Atoi(bytes)
		if err != nil {
			return list, backend.Errorf(backend.Invalid, "", "Invalid bytes %q: give the maximum size of the names and values, or 0 for all", bytes)
		}
	}
	return list, nil
}

// SetCondition sets the parameter that Query.Condition reads.
func SetCondition(q url.Values, condition backend.Condition) {
	if index, ok := condition.Index(); ok {
		q.Set("cas", strconv.FormatUint(index, 10))
	}
}

// SetFence sets the parameters that Query.Fence reads.
func SetFence(q url.Values, f backend.Fence) {
	if f != (backend.Fence{}) {
		q.Set("fence_key", f.Key)
		q.Set("fence_token", strconv.FormatUint(f.Token, 10))
	}
}

// SetPutOptions sets the parameters that Query.PutOptions reads.
func SetPutOptions(q url.Values, opts backend.PutOptions) {
	if opts.Flags != 0 {
		q.Set("flags", strconv.FormatUint(opts.Flags, 10))
	}
	if opts.ExpiresAfter != 0 {
		q.Set("expires_after", opts.ExpiresAfter.String())
	}
	SetFence(q, opts.Fence)
}
