package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// fault is what happens to a process's next upload.
type fault int

const (
	noFault fault = iota
	// refused uploads store nothing. The others leave their object in the bucket.
	refused
	unreadable
	crashBeforeCheck
	crashAfterCheck
	// slow cuts the process off from its ring before it checks the object, so that others take over.
	slow
	faults
)

var errInjected = errors.New("injected failure")

// object is a file in the bucket, with what only the test knows about it.
type object struct {
	name string
	ring *simRing
	// serial rises with each upload, and keys identifies the data.
	serial, keys       int
	verified, untagged bool
	// extra is set if the save began within an interval of the last regular one.
	extra bool
}

// series returns the part of the name that tells the nodes' files from the command's.
func (o *object) series() string {
	head, _, _ := strings.Cut(o.name, "-")
	return head
}

// bucket is a process's access to the one target of a history. It checks each change as it is made.
type bucket struct {
	Store // Open and Probe are not used.
	*process
}

func (b bucket) Path(name string) string { return "s3://bucket/" + name }

func (b bucket) Put(_ context.Context, name string, _ bool,
	write func(io.Writer) error, check func(io.Reader) error,
) error {
	h, fault := b.history, b.fault
	b.fault = noFault
	var data bytes.Buffer
	if err := write(&data); err != nil || fault == refused {
		return errors.Join(err, errInjected)
	}
	require.NotContains(h, h.objects, name, "a file is overwritten")
	require.NotZero(h, b.ring.keys, "an empty ring hides the last backup")
	encrypted := bytes.HasPrefix(data.Bytes(), []byte("age-encryption.org/"))
	require.Equal(h, strings.HasSuffix(name, ".age"), encrypted, "%s is not what it looks like", name)
	o := h.add(name, b.ring)
	o.extra = b.extra
	switch fault {
	case unreadable:
		return errInjected
	case crashBeforeCheck:
		b.crash()
		return errInjected
	case crashAfterCheck:
		b.crash()
	case slow:
		b.cutOff.Store(true)
		h.pass(2 * simInterval)
		b.cutOff.Store(false)
	}
	o.verified = true
	return check(&data)
}

func (b bucket) List(_ context.Context, prefix string) (files []File, _ error) {
	for _, name := range slices.Sorted(maps.Keys(b.history.objects)) {
		if strings.HasPrefix(name, prefix) {
			files = append(files, File{Name: name})
		}
	}
	return files, nil
}

func (b bucket) Range(ctx context.Context, after, before string) iter.Seq2[File, error] {
	return rangeOf(ctx, b, after, before)
}

func (b bucket) Remove(ctx context.Context, name string) error {
	h := b.history
	if h.locked || ctx.Err() != nil {
		return errInjected
	}
	o := h.objects[name]
	if o == nil {
		return nil
	}
	require.True(h, b.ring.mayDelete(o), "%s is deleted by another ring", name)
	if o.verified {
		b.checkHistoryRemains(o)
	}
	delete(h.objects, name)
	return nil
}

// checkHistoryRemains fails unless regular saves have displaced a file, or it is one of too many extra ones.
func (b bucket) checkHistoryRemains(o *object) {
	h := b.history
	count := func(match func(*object) bool) int {
		return h.count(func(other *object) bool {
			return other.verified && other.series() == o.series() && b.ring.mayDelete(other) && match(other)
		})
	}
	older := count(func(other *object) bool { return other.extra && other.serial < o.serial })
	newer := count(func(other *object) bool { return other.extra && other.serial > o.serial })
	if o.extra && older >= 3 && newer > 0 {
		return
	}
	newer = count(func(other *object) bool { return !other.extra && other.serial > o.serial })
	require.GreaterOrEqual(h, newer, h.keep, "%s is deleted with too few newer regular files", o.name)
}

func (b bucket) RemoveUnfinished(context.Context, func(string) bool) error { return nil }
