package shared

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func newTable() *Table[any, *int] { return &Table[any, *int]{New: func() *int { return new(int) }} }

func TestValueLastsWhileItIsUsedOrKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable()
		first, leaveFirst := table.Join("k")
		second, leaveSecond := table.Join("k")
		other, leaveOther := table.Join("other")
		require.Same(t, first, second)
		require.NotSame(t, first, other)
		leaveOther(0)
		leaveFirst(2 * time.Second)
		leaveSecond(0)
		require.Len(t, table.entries, 1)

		<-time.After(time.Second)
		again, leave := table.Join("k")
		require.Same(t, first, again)
		leave(3 * time.Second)
		<-time.After(2 * time.Second)
		again, leave = table.Join("k")
		require.Same(t, first, again)
		leave(0)
		<-time.After(time.Second)
		synctest.Wait()
		require.Empty(t, table.entries)
	})
}

func TestIncomparableKeysShareNothing(t *testing.T) {
	table, key := newTable(), struct{ inner any }{[]int{1}}
	first, leaveFirst := table.Join(key)
	second, leaveSecond := table.Join(key)
	require.NotSame(t, first, second)
	leaveFirst(time.Hour)
	leaveSecond(0)
	require.Empty(t, table.entries)
}
