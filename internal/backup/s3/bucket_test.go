package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// TestPassingFaults lets each request of a snapshot's life fail in each way that a retry can overcome.
func TestPassingFaults(t *testing.T) {
	type mishap struct {
		times  int
		answer func(*exchange)
	}
	for name, m := range map[string]mishap{
		"SlowDown":     {12, refusal(503, "SlowDown")},
		"rate limit":   {12, refusal(429, "TooManyRequests")},
		"bad gateway":  {3, func(x *exchange) { http.Error(x.ResponseWriter, "<html>", http.StatusBadGateway) }},
		"lost request": {2, func(*exchange) { panic(http.ErrAbortHandler) }},
		"lost answer":  {2, loseAnswer},
		"cut answer":   {1, func(x *exchange) { x.sendOnly(10) }},
		"stall":        {1, stall},
		"stalled body": {1, func(x *exchange) { x.sendOnly(10); stall(x) }},
	} {
		for _, op := range []string{"list", "get", "put", "start", "part", "complete", "abort", "delete"} {
			t.Run(name+"/"+op, func(t *testing.T) {
				withServer(t, func(t *testing.T, s *server) {
					store := s.openMultipart()
					if op == "put" {
						store = s.open()
					}
					if op == "abort" {
						s.on(op, 1, m.answer) // a cleanup has little time
						err := store.Probe(t.Context())
						require.Equal(t, name == "stall", err != nil, err)
						return
					}
					s.on(op, m.times, m.answer)
					require.NoError(t, put(t.Context(), store, false))
					files, err := store.List(t.Context(), "")
					require.NoError(t, err)
					require.Equal(t, []backup.File{{Name: "f", Size: int64(len(snapshot))}}, files)
					require.NoError(t, store.Remove(t.Context(), "f"))
					require.Empty(t, s.objects)
				})
			})
		}
	}
}

func TestRetriesEnd(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		store := s.openMultipart()
		s.on("part", -1, refusal(503, "SlowDown"))
		began := time.Now()
		require.ErrorContains(t, put(t.Context(), store, false), "the storage is unavailable: No (SlowDown)")
		require.InDelta(t, retryTime+maxPause/2, time.Since(began), float64(maxPause))
		require.Less(t, len(s.sent("part")), 35)
		s.holds(nil)

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(10*time.Second, cancel)
		require.ErrorIs(t, put(ctx, store, false), context.Canceled)
		s.holds(nil)

		// A wrong address is reported soon.
		s.dialError = syscall.ECONNREFUSED
		began = time.Now()
		require.ErrorContains(t, s.open().Probe(t.Context()), "the connection to the storage failed")
		require.Less(t, time.Since(began), 3*firstContactTime)
	})
}

func TestCompletion(t *testing.T) {
	theirs := []byte("another client's object")
	overtake := func(x *exchange) {
		x.s.objects[x.key] = theirs
		x.serve(x.ResponseWriter)
	}
	for name, tc := range map[string]struct {
		prepare func(s *server)
		want    string
		stored  []byte
	}{
		"passing error after the status 200": {
			func(s *server) { s.on("complete", 2, refusal(200, "InternalError")) }, "", snapshot,
		},
		"lasting error after the status 200": {
			func(s *server) { s.on("complete", -1, refusal(200, "InvalidPart")) }, "InvalidPart", nil,
		},
		"only white space after the status 200": {func(s *server) {
			s.on("complete", 1, func(x *exchange) {
				x.serve(httptest.NewRecorder())
				fmt.Fprint(x.ResponseWriter, "  \n ")
			})
		}, "", snapshot},
		"lost answer, and the retry finds the name taken": {func(s *server) {
			s.on("complete", 1, refusal(412, "PreconditionFailed"))
			s.on("complete", 1, loseAnswer)
		}, "", snapshot},
		"lost answer, and no read-back": {func(s *server) {
			s.on("complete", 1, loseAnswer)
			s.on("get", -1, refusal(403, "AccessDenied"))
			s.on("get", 1, refusal(404, "NoSuchKey"))
		}, "may have been written", snapshot},
		"overtaken": {func(s *server) { s.on("complete", 1, overtake) }, "already exists", theirs},
		"overtaken after a lost request": {func(s *server) {
			s.on("complete", 1, overtake)
			s.on("complete", 1, func(*exchange) { panic(http.ErrAbortHandler) })
		}, "already exists", theirs},
		"conflict": {
			func(s *server) { s.on("complete", 1, refusal(409, "ConditionalRequestConflict")) }, "another client", nil,
		},
		"no conditions": {
			func(s *server) { s.on("complete", 1, refusal(501, "NotImplemented")) }, "", snapshot,
		},
		"no conditions at Google": {
			func(s *server) { s.on("complete", 1, refusal(400, "NotImplemented")) }, "", snapshot,
		},
		"overtaken at Google": {func(s *server) {
			s.on("complete", 1, func(x *exchange) {
				s.objects[x.key] = theirs
				refuse(x.ResponseWriter, 400, "NotImplemented")
			})
		}, "already exists", theirs},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				tc.prepare(s)
				err := put(t.Context(), s.openMultipart(), false)
				if tc.want == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, tc.want)
				}
				s.holds(tc.stored)
			})
		})
	}
}

func TestFailedReadBack(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		store := s.openMultipart()
		s.on("get", 1, refusal(403, "AccessDenied"))
		require.ErrorContains(t, put(t.Context(), store, true), "deleted again, because it could not be read back")
		s.holds(nil)

		ctx, cancel := context.WithCancel(t.Context())
		s.on("get", 1, func(x *exchange) { cancel(); stall(x) })
		require.ErrorIs(t, put(ctx, store, true), context.Canceled)
		s.holds(nil)

		s.on("get", 1, refusal(403, "AccessDenied"))
		s.on("delete", 1, refusal(403, "AccessDenied"))
		require.ErrorContains(t, put(t.Context(), store, true), "it remains unverified: delete ")
		s.holds(snapshot)

		// The object that an upload replaces is gone, so deleting the new one would leave no snapshot.
		ctx, cancel = context.WithCancel(t.Context())
		s.on("get", 1, func(x *exchange) { cancel(); stall(x) })
		require.ErrorContains(t, put(ctx, store, true), "it remains unverified: it may have replaced")
		s.holds(snapshot)

		theirs := make([]byte, len(snapshot))
		s.on("get", 1, func(x *exchange) {
			s.objects[x.key] = theirs
			x.serve(x.ResponseWriter)
		})
		require.ErrorContains(t, put(t.Context(), store, true), "another client has replaced")
		s.holds(theirs)

		// In a versioned bucket, only the new version goes.
		s.on("complete", 1, func(x *exchange) {
			x.ResponseWriter.Header().Set("X-Amz-Version-Id", "7")
			x.serve(x.ResponseWriter)
		})
		s.on("get", 1, refusal(403, "AccessDenied"))
		require.ErrorContains(t, put(t.Context(), store, true), "deleted again")
		deletions := s.sent("delete")
		require.Equal(t, "7", deletions[len(deletions)-1].URL.Query().Get("versionId"))
	})
}

func TestBrokenDownload(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		store := s.open()
		read := func() ([]byte, error) {
			r, err := store.Open(t.Context(), "f")
			require.NoError(t, err)
			defer r.Close()
			return io.ReadAll(r)
		}
		expectWhole := func() {
			t.Helper()
			got, err := read()
			require.NoError(t, err)
			require.Equal(t, snapshot, got)
		}
		cut := func(x *exchange) { x.sendOnly(10) }
		require.NoError(t, put(t.Context(), store, false))

		// Together, these stalls take longer than the time for retries.
		s.on("get", 3, func(x *exchange) { cut(x); stall(x) })
		expectWhole()

		s.on("get", 1, func(x *exchange) {
			x.Request.Header.Del("Range")
			x.serve(x.ResponseWriter)
		})
		s.on("get", 1, cut)
		expectWhole()

		for _, size := range []int{5, 100} {
			s.on("get", 1, func(x *exchange) {
				s.objects[x.key] = snapshot
				cut(x)
				s.objects[x.key] = make([]byte, size)
			})
			_, err := read()
			require.ErrorIs(t, err, errReplaced)
		}

		s.on("get", -1, func(x *exchange) { x.sendOnly(0) })
		_, err := read()
		require.ErrorContains(t, err, "read s3://backups/ring/f at store.test: the connection to the storage failed")
	})
}

func TestListingIsRetriedWithoutDuplicates(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		require.NoError(t, put(t.Context(), s.open(), false))
		s.on("list", 1, refusal(503, "SlowDown"))
		s.on("list", 1, func(x *exchange) {
			fmt.Fprint(x.ResponseWriter, "<ListBucketResult><Contents><Key>ring/f</Key></Contents>",
				"<IsTruncated>true</IsTruncated><NextContinuationToken>2</NextContinuationToken></ListBucketResult>")
		})
		files, err := s.open().List(t.Context(), "")
		require.NoError(t, err)
		require.Len(t, files, 1)
		require.Len(t, s.sent("list"), 3)
	})
}

func TestThrottledListingRepeatsOnlyOnePage(t *testing.T) {
	const pages = 20
	withServer(t, func(t *testing.T, s *server) {
		requests := 0
		s.on("list", 2*pages, func(x *exchange) {
			if requests++; requests%2 == 1 {
				refusal(503, "SlowDown")(x)
				return
			}
			page, _ := strconv.Atoi(x.URL.Query().Get("continuation-token")) // The first page has none.
			fmt.Fprintf(x.ResponseWriter, "<ListBucketResult><Contents><Key>ring/%d</Key></Contents><IsTruncated>%t</IsTruncated>"+
				"<NextContinuationToken>%d</NextContinuationToken></ListBucketResult>", page, page+1 < pages, page+1)
		})
		files, err := s.open().List(t.Context(), "")
		require.NoError(t, err)
		require.Len(t, files, pages)
		require.Len(t, s.sent("list"), 2*pages)
	})
}

func TestRangeListsOnlyItsPages(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		s.on("list", 1, func(x *exchange) {
			assert.Equal(t, "ring/inc-", x.URL.Query().Get("prefix"))
			assert.Equal(t, "ring/inc-2", x.URL.Query().Get("start-after"))
			fmt.Fprint(x.ResponseWriter, "<ListBucketResult>")
			for _, name := range []string{"1", "2", "3", "4", "5"} { // This server ignores start-after.
				fmt.Fprintf(x.ResponseWriter, "<Contents><Key>ring/inc-%s</Key></Contents>", name)
			}
			fmt.Fprint(x.ResponseWriter, "<IsTruncated>true</IsTruncated><NextContinuationToken>5</NextContinuationToken></ListBucketResult>")
		})
		var names []string
		for f, err := range s.open().Range(t.Context(), "inc-2", "inc-5") {
			require.NoError(t, err)
			names = append(names, f.Name)
		}
		require.Equal(t, []string{"inc-3", "inc-4"}, names)
		require.Len(t, s.sent("list"), 1)
	})
}

func TestFolders(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		s.on("list", 1, func(x *exchange) {
			fmt.Fprint(x.ResponseWriter, "<ListBucketResult>",
				"<Contents><Key>ring/</Key></Contents><Contents><Key>ring/f</Key></Contents>",
				"<CommonPrefixes><Prefix>ring/prod/</Prefix></CommonPrefixes></ListBucketResult>")
		})
		names, err := s.open().(backup.FolderLister).Folders(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"prod"}, names)
	})
}

func TestBlame(t *testing.T) {
	page := func(x *exchange) { http.Error(x.ResponseWriter, "<html>\n<p>Sign in", 400) }
	moved := func(x *exchange) {
		x.ResponseWriter.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
		refuse(x.ResponseWriter, 301, "PermanentRedirect")
	}
	for want, answer := range map[string]func(*exchange){
		"requires AWS_SERVER_SIDE_ENCRYPTION":      refusal(403, "AccessDenied"),
		"check the credentials (AWS_ACCESS_KEY_ID": refusal(400, "ExpiredToken"),
		"correct the clock":                        refusal(403, "RequestTimeTooSkewed"),
		"check the KMS key":                        refusal(400, "KMS.DisabledException"),
		"the storage is full":                      refusal(403, "QuotaExceeded"),
		"AWS_S3_ADDRESSING_STYLE=virtual":          refusal(403, "SecondLevelDomainForbidden"),
		`the bucket "backups" does not exist`:      refusal(404, "NoSuchBucket"),
		"the server refused the request: No (Odd)": refusal(400, "Odd"),
		"not come from an S3 server: <html> <p>":   page,
		"set AWS_REGION=eu-west-1":                 moved,
	} {
		t.Run(want, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *server) {
				s.on("start", -1, answer)
				require.ErrorContains(t, s.open().Probe(t.Context()), want)
				require.LessOrEqual(t, len(s.sent("start")), 2, "a lasting refusal is not retried for long")
			})
		})
	}
}

func TestFailedSourceLeavesNothing(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		failure := errors.New("the agent is gone")
		write := func(w io.Writer) error {
			_, err := w.Write(snapshot)
			require.NoError(t, err)
			return failure
		}
		for _, store := range []backup.Store{s.open(), s.openMultipart()} {
			require.ErrorIs(t, store.Put(t.Context(), "f", false, write, nil), failure)
			s.holds(nil)
		}
	})
}

func TestCostOfASmallFile(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		store := s.open()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		require.NoError(t, put(t.Context(), store, true))
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
		s.holds(snapshot)
		require.Len(t, s.requests, 2)
		require.NotEmpty(t, s.sent("put")[0].Request.Header.Get("Content-Md5"))
	})
}

func TestFailuresOfASmallFile(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		store, other := s.open(), []byte("other bytes")
		s.on("get", 1, refusal(403, "AccessDenied"))
		s.on("get", 1, refusal(404, "NoSuchKey"))
		require.ErrorContains(t, put(t.Context(), store, false), "deleted again")
		s.holds(nil)

		s.on("put", 1, func(x *exchange) {
			s.objects[x.key] = other
			x.serve(x.ResponseWriter)
		})
		require.ErrorContains(t, put(t.Context(), store, false), "already exists")
		s.holds(other)

		s.on("get", 1, refusal(403, "AccessDenied"))
		require.ErrorIs(t, put(t.Context(), store, true), errOnlyCopy)
		s.holds(snapshot)

		s.on("put", 1, func(x *exchange) {
			x.body[0]++
			x.serve(x.ResponseWriter)
		})
		require.ErrorIs(t, put(t.Context(), store, true), backup.ErrMismatch)
		s.holds(nil)

		s.on("put", 1, refusal(501, "NotImplemented"))
		require.NoError(t, put(t.Context(), store, false))
		s.holds(snapshot)
	})
}
