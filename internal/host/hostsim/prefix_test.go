package hostsim

import (
	"context"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend"
)

// prefixed lets the operator and the judges reach a cluster's keys under a prefix.
type prefixed struct {
	backend.Backend
	prefix string
}

func (p prefixed) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return p.Backend.Get(ctx, p.prefix+key, opts)
}

func (p prefixed) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	return p.Backend.Put(ctx, p.prefix+key, value, opts)
}

func (p prefixed) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	return p.Backend.Delete(ctx, p.prefix+key, opts)
}

func (p prefixed) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	q.Prefix = p.prefix + q.Prefix
	r, err := p.Backend.List(ctx, q)
	if err != nil {
		return nil, err
	}
	for i, item := range r.Items {
		r.Items[i].Name = strings.TrimPrefix(item.Name, p.prefix)
	}
	return r, nil
}
