package chord

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestListMoreThanAPage compares the ring with the memory backend on a folder that exceeds one page of a
// member's reply, so that a listing has to skip the rest of the folder.
func TestListMoreThanAPage(t *testing.T) {
	nodes := openRing(t, 3)
	model := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, model.Close()) })
	keys := append(numberedKeys("dir/", 9000), "a", "dir", "dir!", "dir0", "e/1", "e/2", "z")
	fill(t, nodes, keys)
	for _, k := range keys {
		_, err := model.Put(t.Context(), k, []byte(k), backend.PutOptions{})
		require.NoError(t, err)
	}
	for _, q := range []backend.ListQuery{
		{},
		{Separator: "/"},
		{Separator: "/", Limit: 3},
		{Separator: "/", Limit: 4},
		{Separator: "/", After: "dir"},
		{Separator: "/", After: "dir/"},
		{Separator: "/", After: "dir/04500"},
		{Separator: "/", After: "dir/", Limit: 2},
		{Separator: "/", After: "e/"},
		{Separator: "0"},
		{Separator: "0", After: "dir/0"},
		{Prefix: "dir", Separator: "/"},
		{Prefix: "dir/", Separator: "/", Limit: 5000},
		{Prefix: "dir/", After: "dir/03998", Limit: 4003},
		{Prefix: "dir/08", Values: true},
		{Prefix: "dir/", After: "dir/08999"},
		{Limit: 1},
		{After: "dir/08998", Limit: 2, Values: true},
		{Prefix: "none/"},
	} {
		want, err := model.List(t.Context(), q)
		require.NoError(t, err)
		start := time.Now()
		got, err := nodes[rand.IntN(3)].List(within(t, testTimeout), q)
		require.NoError(t, err)
		t.Logf("%+v: %d items in %v", q, len(got.Items), time.Since(start).Round(time.Millisecond))
		require.Equal(t, want.Names(), got.Names(), "%+v", q)
		require.Equal(t, want.More, got.More, "%+v", q)
		for i := range got.Items {
			require.Equal(t, want.Items[i].Folded, got.Items[i].Folded)
			if e := got.Items[i].Entry; q.Values && !got.Items[i].Folded {
				require.Equal(t, e.Key, string(e.Value))
			} else {
				require.Nil(t, e)
			}
		}
	}
}

// TestListAgainstModel runs the same random sequence of operations on a ring and on the memory backend.
func TestListAgainstModel(t *testing.T) {
	nodes := openRing(t, 3)
	run := 0
	rapid.Check(t, func(rt *rapid.T) {
		run++
		prefix := fmt.Sprintf("run%d/", run)
		model := memory.New(backend.DefaultLimits())
		defer model.Close()
		part := rapid.SampledFrom([]string{"", "a", "b", "a/", "/", "b/a", "é", "~"})
		key := func() string { return prefix + "k" + part.Draw(rt, "1") + part.Draw(rt, "2") }
		ctx := within(t, testTimeout)
		for range rapid.IntRange(1, 12).Draw(rt, "steps") {
			n := nodes[rapid.IntRange(0, 2).Draw(rt, "node")]
			switch rapid.IntRange(0, 5).Draw(rt, "what") {
			case 0, 1:
				k := key()
				for _, b := range []backend.Backend{n, model} {
					_, err := b.Put(ctx, k, []byte(k), backend.PutOptions{})
					require.NoError(rt, err)
				}
			case 2:
				k := key()
				for _, b := range []backend.Backend{n, model} {
					require.NoError(rt, b.Delete(ctx, k, backend.DeleteOptions{}))
				}
			default:
				q := backend.ListQuery{
					Prefix: prefix + rapid.SampledFrom([]string{"", "k", "ka", "kb/"}).Draw(rt, "prefix"), Separator: rapid.SampledFrom([]string{"", "/", "a", "é"}).Draw(rt, "separator"),
					Limit: rapid.IntRange(0, 4).Draw(rt, "limit"), Values: rapid.Bool().Draw(rt, "values"),
				}
				if rapid.Bool().Draw(rt, "later") {
					q.After = key()
				}
				want, err := model.List(ctx, q)
				require.NoError(rt, err)
				got, err := n.List(ctx, q)
				require.NoError(rt, err)
				require.Equal(rt, want.Names(), got.Names(), "%+v", q)
				require.Equal(rt, want.More, got.More, "%+v", q)
				for i := range got.Items {
					if e := got.Items[i].Entry; e != nil {
						require.Equal(rt, want.Items[i].Entry.Value, e.Value)
						require.LessOrEqual(rt, e.ModifyIndex, got.Index)
					}
				}
			}
		}
	})
}

// TestListWithin checks that a listing stops before its names and values exceed a byte limit, and that
// deleted keys do not count toward the limit.
func TestListWithin(t *testing.T) { ringtest.Virtual(t, testListWithin) }

func testListWithin(t *testing.T) {
	nodes := openRing(t, 3)
	ctx := within(t, testTimeout)
	for i := range 60 {
		key := fmt.Sprintf("w/%02d/%s", i%30, strings.Repeat("k", 1+i%7))
		_, err := nodes[i%3].Put(ctx, key, []byte(strings.Repeat("v", 10*(i%5))), backend.PutOptions{})
		require.NoError(t, err)
		if i%4 == 0 {
			require.NoError(t, nodes[0].Delete(ctx, key, backend.DeleteOptions{}))
		}
	}
	for _, q := range []backend.ListQuery{{}, {Prefix: "w/"}, {Prefix: "w/", Values: true}, {Prefix: "w/", Separator: "/"}, {Prefix: "w/", After: "w/05", Values: true}, {Prefix: "w/", Limit: 7}} {
		whole, err := nodes[1].List(ctx, q)
		require.NoError(t, err)
		size := whole.Size()
		for _, bytes := range []int{1, 10, 99, 100, 101, size / 2, size - 1, size, size + 1} {
			q.Bytes = bytes
			page, err := nodes[1].List(ctx, q)
			require.NoError(t, err)
			n, have := 0, 0
			for n < len(whole.Items) && (n == 0 || have+whole.Items[n].Size() <= bytes) {
				have += whole.Items[n].Size()
				n++
			}
			require.Equal(t, whole.Items[:n], page.Items, "%+v within %d of %d bytes", q, bytes, size)
			require.Equal(t, whole.More || n < len(whole.Items), page.More, "%+v within %d of %d bytes", q, bytes, size)
		}
	}
}
