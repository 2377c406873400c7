package agent

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLogOutlastsItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, pipe := io.Pipe()
		log, began := NewLogWriter(pipe), time.Now()
		write := func(line []byte) {
			_, err := log.Write(line)
			require.NoError(t, err)
		}
		write([]byte("a"))
		require.Empty(t, log.diagnose(time.Now()))
		require.Contains(t, messages(log.diagnose(began.Add(2*blockedAfter))), "has been blocked")
		reused := []byte("b")
		for range maxBacklog + 1 {
			write(reused)
		}
		reused[0] = 'c'
		log.Flush()
		require.Equal(t, writePatience+flushTimeout, time.Since(began), "only the first line and the exit wait")
		require.Contains(t, messages(log.diagnose(time.Now())), "losing lines, 2 so far")

		text := make([]byte, maxBacklog)
		_, err := io.ReadFull(reader, text)
		require.NoError(t, err)
		require.Equal(t, "a"+string(bytes.Repeat([]byte("b"), maxBacklog-1)), string(text))
		log.Flush()
		require.Contains(t, messages(log.diagnose(time.Now())), "works again")
		require.Empty(t, log.diagnose(time.Now().Add(lossReportTime)))

		require.NoError(t, reader.Close())
		write(reused)
		require.Contains(t, messages(log.diagnose(time.Now())), "losing lines, 3 so far: "+io.ErrClosedPipe.Error())
	})
}
