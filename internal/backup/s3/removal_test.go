package s3

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// refuseNth refuses the request that follows n others, and returns a function that reports whether it has.
func (s *server) refuseNth(n int) (reached func() bool) {
	s.intercept = func(x *exchange) bool {
		if len(s.requests) != n+1 {
			return false
		}
		refuse(x.ResponseWriter, 403, "AccessDenied")
		return true
	}
	return func() bool { return len(s.requests) > n }
}

// TestPutWithEachRequestRefused checks that an earlier object is never lost without a replacement, and is replaced only
// on request.
func TestPutWithEachRequestRefused(t *testing.T) {
	earlier := []byte("an earlier snapshot")
	for size, open := range map[string]func(*server) backup.Store{"small": (*server).open, "large": (*server).openMultipart} {
		for _, overwrite := range []bool{false, true} {
			for _, readable := range []bool{false, true} {
				for n, reached := 0, true; reached; n++ {
					reached = false
					t.Run(fmt.Sprintf("%s/overwrite=%t/readable=%t/%d", size, overwrite, readable, n), func(t *testing.T) {
						withServer(t, func(t *testing.T, s *server) {
							s.objects["ring/f"], s.objects["ring/f2"] = earlier, earlier
							hasRefused := s.refuseNth(n)
							if !readable {
								s.on("get", -1, refusal(403, "AccessDenied"))
							}
							err := put(t.Context(), open(s), overwrite)
							reached = hasRefused()
							switch stored := s.objects["ring/f"]; {
							case !overwrite:
								require.Error(t, err)
								require.Empty(t, append(s.sent("put"), s.sent("start")...), "a server may ignore the condition")
							case err == nil:
								require.True(t, readable)
								require.Equal(t, snapshot, stored)
							default:
								require.Contains(t, [][]byte{earlier, snapshot}, stored)
							}
							require.Empty(t, s.sent("delete"))
							require.Empty(t, s.uploads)
						})
					})
				}
			}
		}
	}
}

// TestDamagedUploadIsDeletedOnlyIfItIsOurs lets something happen between a read-back that differs and the deletion.
func TestDamagedUploadIsDeletedOnlyIfItIsOurs(t *testing.T) {
	listing := func(key, etag string, size int) func(*exchange) {
		return func(x *exchange) {
			fmt.Fprintf(x.ResponseWriter, "<ListBucketResult><Contents><Key>%s</Key><ETag>%s</ETag><Size>%d</Size></Contents>"+
				"</ListBucketResult>", key, etag, size)
		}
	}
	versioned := func(s *server, version string) {
		s.on("put", 1, func(x *exchange) {
			x.ResponseWriter.Header().Set("X-Amz-Version-Id", version)
			x.serve(x.ResponseWriter)
		})
	}
	replaced := listing("ring/f", etag(nil), len(snapshot))
	for name, tc := range map[string]struct {
		prepare func(s *server)
		want    string
	}{
		"the listing fails": {func(s *server) { s.on("list", -1, refusal(403, "AccessDenied")) }, "it remains unverified"},
		"another ETag":      {func(s *server) { s.on("list", 1, replaced) }, "another client"},
		"another size":      {func(s *server) { s.on("list", 1, listing("ring/f", etag(snapshot), 1)) }, "another client"},
		"another name":      {func(s *server) { s.on("list", 1, listing("ring/f2", etag(snapshot), len(snapshot))) }, "another client"},
		"versioning is suspended": {func(s *server) {
			versioned(s, "null") // All clients write this version.
			s.on("list", 1, replaced)
		}, "another client"},
		"versions may not be deleted": {func(s *server) {
			versioned(s, "7")
			s.on("delete", 1, refusal(403, "AccessDenied"))
			s.on("list", 1, replaced)
		}, "another client"},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				tc.prepare(s)
				write := func(w io.Writer) error {
					_, err := w.Write(snapshot)
					return err
				}
				err := s.open().Put(t.Context(), "f", true, write, func(io.Reader) error { return backup.ErrMismatch })
				require.ErrorContains(t, err, tc.want)
				s.holds(snapshot)
			})
		})
	}
}

func TestRemoveUnfinished(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		store, keys := s.open(), []string{"ring/old-1", "ring/running", "old-of-another-folder", "ring/old-2"}
		for _, key := range keys {
			s.uploads[key] = map[int][]byte{}
		}
		s.objects["ring/old-1"] = snapshot
		s.on("list", -1, func(x *exchange) { // This server ignores the prefix.
			fmt.Fprint(x.ResponseWriter, "<ListMultipartUploadsResult>")
			for _, key := range keys {
				fmt.Fprintf(x.ResponseWriter, "<Upload><Key>%s</Key><UploadId>%[1]s</UploadId></Upload>", key)
			}
			fmt.Fprint(x.ResponseWriter, "</ListMultipartUploadsResult>")
		})
		removeOld := func() error {
			return store.RemoveUnfinished(t.Context(), func(name string) bool { return strings.HasPrefix(name, "old") })
		}
		s.on("list", 1, refusal(403, "AccessDenied"))
		require.ErrorContains(t, removeOld(), "list the uploads")
		require.Len(t, s.uploads, 4)

		s.on("abort", 1, refusal(403, "AccessDenied"))
		require.ErrorContains(t, removeOld(), "abort the upload of s3://backups/ring/old-1")
		require.Len(t, s.uploads, 3)

		require.NoError(t, removeOld())
		require.ElementsMatch(t, keys[1:3], slices.Collect(maps.Keys(s.uploads)))
		require.Equal(t, snapshot, s.objects["ring/old-1"])
	})
}

// A series deletes the increments of each snapshot that a listing lacks.
func TestIncompleteListingFails(t *testing.T) {
	firstPage := func(x *exchange) {
		fmt.Fprint(x.ResponseWriter, "<ListBucketResult><Contents><Key>ring/a</Key></Contents>",
			"<IsTruncated>true</IsTruncated><NextContinuationToken>2</NextContinuationToken></ListBucketResult>")
	}
	withServer(t, func(t *testing.T, s *server) {
		store := s.open()
		s.on("list", 1, refusal(403, "AccessDenied"))
		s.on("list", 1, firstPage)
		_, err := store.List(t.Context(), "")
		require.ErrorContains(t, err, "AccessDenied")

		ctx, cancel := context.WithCancel(t.Context())
		s.on("list", 1, firstPage)
		err = store.(*folder).walk(ctx, "", "", func(minio.ObjectInfo) bool {
			cancel()
			return true
		})
		require.ErrorIs(t, err, context.Canceled)
	})
}

func TestRemoveDeletesOneObject(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		store := s.open()
		s.objects = map[string][]byte{"f": snapshot, "ring/f": snapshot, "ring/f2": snapshot}
		s.on("delete", 1, refusal(403, "AccessDenied"))
		require.ErrorContains(t, store.Remove(t.Context(), "f"), "AccessDenied")
		require.NoError(t, store.Remove(t.Context(), "f"))
		require.Equal(t, map[string][]byte{"f": snapshot, "ring/f2": snapshot}, s.objects)
	})
}
