package barrier_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/gc"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// requireKeepsTombstone checks that the member objects to the collection of a tombstone that it has missed.
func (m *member) requireKeepsTombstone() {
	missed := antientropy.Note{Key: testKey, Time: register.Timestamp(time.Now().Add(time.Minute)), Node: 1}
	req := &gc.TombstonesRequest{Epoch: m.conf().Epoch, Notes: []antientropy.Note{missed}}
	reply, err := call[gc.TombstonesReply](m.ctx, m, core.CallTombstones, req)
	require.NoError(m.t, err)
	require.Equal(m.t, []bool{false}, reply.Yes)
}

func olderValueKeepsTombstone(t *testing.T) {
	m := openMember(t)
	m.write()
	m.requireKeepsTombstone()
}

// The deleted value may still be on its way to the member.
func missingCellKeepsTombstone(t *testing.T) { openMember(t).requireKeepsTombstone() }
