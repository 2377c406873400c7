package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

const (
	prunedRing = "0123abcd"
	prunedKeep = 2
	// longAgo precedes the start of virtual time.
	longAgo = "19990101T000000Z"
	// untaggedOfCommand is a file of a command from before 0.5.0, whose name says nothing about its ring.
	untaggedOfCommand = "chord-" + longAgo + ".snap"
)

// target is a Store and the Jobs of its ring, in memory. It lets a test interfere with each call, and fails the test at
// the moment at which a series deletes something that is still needed.
type target struct {
	Store // Probe is not used.
	t     *testing.T
	jobs  LocalJobs
	// around performs a call, or does not.
	around func(call func() error) error

	mu                sync.Mutex
	files, unfinished map[string][]byte
	// verified holds the series' intact snapshots that are present, oldest first.
	verified []string
	// foreign holds the files and uploads that the series must never delete.
	foreign []string
}

func undisturbed(call func() error) error { return call() }

func (g *target) do(call func() error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.around(call)
}

func (g *target) Path(name string) string { return name }

func (g *target) Put(_ context.Context, name string, _ bool, write func(io.Writer) error, check func(io.Reader) error) error {
	var data bytes.Buffer
	if err := write(&data); err != nil {
		return err
	}
	err := g.do(func() error {
		g.unfinished[name] = nil
		return nil
	})
	if err != nil {
		return err
	}
	err = g.do(func() error {
		delete(g.unfinished, name)
		g.files[name] = data.Bytes()
		return nil
	})
	if err == nil {
		err = g.do(func() error { return check(&data) })
	}
	if err == nil {
		g.verified = append(g.verified, name)
	}
	return err
}

func (g *target) Open(_ context.Context, name string) (io.ReadCloser, error) {
	if err := g.do(func() error { return nil }); err != nil {
		return nil, err
	}
	return io.NopCloser(bytes.NewReader(g.files[name])), nil
}

func (g *target) List(_ context.Context, prefix string) (files []File, _ error) {
	err := g.do(func() error {
		for _, name := range slices.Sorted(maps.Keys(g.files)) {
			if strings.HasPrefix(name, prefix) {
				files = append(files, File{Name: name})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return files, nil
}

func (g *target) Range(ctx context.Context, after, before string) iter.Seq2[File, error] {
	return rangeOf(ctx, g, after, before)
}

// rangeOf implements Store.Range with List.
func rangeOf(ctx context.Context, s Store, after, before string) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		files, err := s.List(ctx, "")
		if err != nil {
			yield(File{}, err)
		}
		for _, f := range files {
			if InRange(f.Name, after, before) && !yield(f, nil) {
				return
			}
		}
	}
}

// Remove uses assert, because it is called from several goroutines.
func (g *target) Remove(_ context.Context, name string) error {
	return g.do(func() error {
		if _, present := g.files[name]; !present {
			return fs.ErrNotExist
		}
		assert.NotContains(g.t, g.foreign, name, "the file is not the series' own")
		if link, ok := ParseLink(name); ok {
			assert.False(g.t, g.hasSnapshot(link.Base), "%s is deleted before its snapshot", name)
		}
		if i := slices.Index(g.verified, name); i >= 0 {
			g.verified = slices.Delete(g.verified, i, i+1)
			assert.GreaterOrEqual(g.t, len(g.verified[i:]), prunedKeep, "%s is deleted with too few newer snapshots", name)
		}
		delete(g.files, name)
		return nil
	})
}

func (g *target) hasSnapshot(id string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(g.files)), func(name string) bool { return SnapshotID(name) == id })
}

func (g *target) RemoveUnfinished(_ context.Context, match func(string) bool) error {
	return g.do(func() error {
		for name := range g.unfinished {
			if match(name) {
				assert.NotContains(g.t, g.foreign, name, "the upload is not the series' own, or may be running")
				delete(g.unfinished, name)
			}
		}
		return nil
	})
}

func (g *target) JobState(ctx context.Context, job string) (*backend.Entry, error) {
	if err := g.do(func() error { return nil }); err != nil {
		return nil, err
	}
	return g.jobs.JobState(ctx, job)
}

func (g *target) SwapJobState(ctx context.Context, job string, state []byte, index uint64) error {
	return g.do(func() error { return g.jobs.SwapJobState(ctx, job, state, index) })
}

// addForeign adds files to g.files or g.unfinished that must stay.
func (g *target) addForeign(to map[string][]byte, content []byte, names ...string) {
	for _, name := range names {
		to[name] = content
	}
	g.foreign = append(g.foreign, names...)
}

// names returns the names of all files and uploads.
func (g *target) names() []string {
	return slices.AppendSeq(slices.Collect(maps.Keys(g.files)), maps.Keys(g.unfinished))
}

// surplus returns what the target has besides the foreign files, the newest snapshots and their increments.
func (g *target) surplus() []string {
	newest := g.verified[max(0, len(g.verified)-prunedKeep):]
	return slices.DeleteFunc(g.names(), func(name string) bool {
		link, _ := ParseLink(name)
		_, isComplete := g.files[name]
		return slices.Contains(g.foreign, name) || slices.ContainsFunc(newest, func(snapshot string) bool {
			return name == snapshot || isComplete && link.Base == SnapshotID(snapshot)
		})
	})
}

// incrementOf returns the name of an increment that follows a snapshot.
func incrementOf(snapshot string, at time.Time) string { return Link{}.Next(snapshot, at).Name() }

func restart(s *Series) { s.Ledger = &Ledger{Jobs: s.Ledger.Jobs, Job: s.Ledger.Job} }

// overgrown returns a series whose next save has something of each kind to delete, both before and after its upload.
// The target also has something of each kind that only looks like it.
func overgrown(t *testing.T, ledger string, own, other []byte) (*Series, *target) {
	g := &target{t: t, around: undisturbed, files: map[string][]byte{}, unfinished: map[string][]byte{}}
	s := &Series{Store: g, Ledger: &Ledger{Jobs: g, Job: ledger}, Name: "chord.snap", NameRing: ledger == NodeLedger}
	s.Source = func(ctx context.Context, use func(context.Context, io.Reader) error) error {
		return use(ctx, bytes.NewReader(own))
	}
	untagged := untaggedOfCommand
	if s.NameRing {
		untagged = "chord-0123abcd-" + longAgo + ".snap"
		require.NoError(t, writeJob(t.Context(), g, job, state{Saved: timeOfStamp(longAgo)}, 0))
	}
	g.files[untagged], g.verified = own, []string{untagged}
	for range prunedKeep {
		name := saveLater(t, s, "")
		g.unfinished[name] = nil
		if s.NameRing {
			g.files[incrementOf(name, time.Now())] = nil
			g.unfinished[incrementOf(name, timeOfStamp(longAgo))] = nil
		}
		restart(s)
	}
	s.Keep = prunedKeep

	ofCopy := "chord-0123abcd-prod-" + longAgo + "-copycopy.snap"
	ofRenamedCopy := "chord-0123abcd-prod-2-" + longAgo + "-copycopy.snap"
	ofOtherRing := "chord-ffffffff-prod-" + longAgo + "-otherone.snap"
	g.addForeign(g.files, own, "chord.snap", "chord-by-hand.snap", untagged+".bak", ofCopy, incrementOf(ofCopy, time.Now()))
	g.addForeign(g.files, other, "chord-19980101T000000Z.snap", "chord-ffffffff-"+longAgo+".snap", ofOtherRing)
	g.addForeign(g.files, nil, "chord-19970101T000000Z.snap", "inc-0123abcd-prod-notes")
	for _, snapshot := range []string{ofRenamedCopy, ofOtherRing} {
		lost := strings.Replace(snapshot, "1999", "1996", 1)
		g.addForeign(g.files, nil, incrementOf(lost, time.Now()))
		g.addForeign(g.unfinished, nil, lost, incrementOf(lost, timeOfStamp(longAgo)))
	}
	g.addForeign(g.unfinished, nil, "notes", "chord-19950101T000000Z.snap", strings.Replace(ofCopy, "1999", "1996", 1))
	if s.NameRing { // A node does not read the files, and the older version has not run since.
		g.addForeign(g.files, own, "chord-19940101T000000Z.snap", "chord-0123abcd-19990101T000002Z.snap")
	}
	return s, g
}

// TestSaveWithEachCallDisturbed interferes with the n-th call that a save makes to its target or its ring, for every n.
// Nothing that is needed may be deleted, no failure that leaves work undone may go unreported, and later saves must
// finish the work.
func TestSaveWithEachCallDisturbed(t *testing.T) {
	own := snapshotWith(t, snapfile.Info{RingID: prunedRing, RingName: "prod"}, 1).Bytes()
	other := snapshotOf(t, "ffffffff").Bytes()
	// A disturbance handles the n-th call and the later ones. since is 0 for the n-th.
	for name, disturb := range map[string]func(g *target, since int, call func() error) error{
		"one failure": func(_ *target, since int, call func() error) error {
			if since == 0 {
				return errInjected
			}
			return call()
		},
		"lost answer": func(_ *target, since int, call func() error) error {
			if since == 0 {
				return errors.Join(call(), errInjected)
			}
			return call()
		},
		"outage": func(*target, int, func() error) error { return errInjected },
		"another writer begins a chain": func(g *target, since int, call func() error) error {
			if since == 0 {
				theirs := "chord-0123abcd-prod-" + longAgo + "-theirtag.snap"
				g.addForeign(g.files, own, theirs, incrementOf(theirs, time.Now()))
			}
			return call()
		},
	} {
		for _, ledger := range []string{NodeLedger, CommandLedger} {
			for n, reached := 0, true; reached; n++ {
				reached = false
				t.Run(fmt.Sprint(name, "/", ledger, "/", n), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						s, g := overgrown(t, ledger, own, other)
						since := -n - 1
						g.around = func(call func() error) error {
							since++
							if since < 0 {
								return call()
							}
							reached = true
							return disturb(g, since, call)
						}
						<-time.After(time.Hour)
						saved, err := s.Save(t.Context())
						if err == nil {
							require.Contains(t, g.verified, saved.File)
						}
						if err == nil && saved.Warning == nil {
							// An untagged file that cannot be read counts as another ring's.
							require.Subset(t, []string{untaggedOfCommand}, g.surplus(), "nothing was reported")
						}

						g.around = undisturbed
						restart(s)
						for range prunedKeep {
							saveLater(t, s, "")
						}
						require.ElementsMatch(t, slices.Concat(g.foreign, g.verified), g.names())
						require.Len(t, g.verified, prunedKeep)
					})
				})
			}
		}
	}
}

// chained returns the series of a node that keeps all snapshots.
func chained(t *testing.T, store Store) *Series {
	s := seriesOf(t, prunedRing, store, 0)
	s.NameRing = true
	return s
}

// touch creates an empty file, and returns its name.
func touch(t *testing.T, dir *Directory, name string) string {
	require.NoError(t, os.WriteFile(dir.Path(name), nil, 0o600))
	return name
}

func unfinished(name string) string { return "." + name + ".1.tmp" }

// interposed calls a function before each upload and each deletion, and fails those for which it returns an error.
type interposed struct {
	Store
	beforePut, beforeRemove func(name string) error
}

func (i interposed) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	if i.beforePut != nil {
		if err := i.beforePut(name); err != nil {
			return err
		}
	}
	return i.Store.Put(ctx, name, overwrite, write, check)
}

func (i interposed) Remove(ctx context.Context, name string) error {
	if i.beforeRemove != nil {
		if err := i.beforeRemove(name); err != nil {
			return err
		}
	}
	return i.Store.Remove(ctx, name)
}

// uncheckedTarget is a target whose deletions skip its checks, which take quadratic time.
type uncheckedTarget struct{ *target }

func (c uncheckedTarget) Remove(_ context.Context, name string) error {
	return c.do(func() error {
		delete(c.files, name)
		return nil
	})
}

func TestPruning(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *Series, *Directory){
		"an unfinished increment has an hour": func(t *testing.T, s *Series, dir *Directory) {
			base := saveLater(t, s, "")
			limit := time.Now().Add(time.Hour - abandonedAfter)
			touch(t, dir, unfinished(incrementOf(base, limit.Add(-time.Second))))
			running := touch(t, dir, unfinished(incrementOf(base, limit.Add(time.Second))))
			complete := touch(t, dir, incrementOf(base, limit.Add(-time.Second)))
			require.ElementsMatch(t, []string{base, running, complete, saveLater(t, s, "")}, namesIn(t, dir))
		},
		"increments go with a snapshot that the operator deletes": func(t *testing.T, s *Series, dir *Directory) {
			deleted, kept := saveLater(t, s, ""), saveLater(t, s, "")
			touch(t, dir, incrementOf(deleted, time.Now()))
			increment := touch(t, dir, incrementOf(kept, time.Now()))
			require.NoError(t, os.Remove(dir.Path(deleted)))
			require.ElementsMatch(t, []string{kept, increment, saveLater(t, s, "")}, namesIn(t, dir))
		},
		"the first snapshot of each day stays without its increments": func(t *testing.T, s *Series, dir *Directory) {
			s.Keep, s.KeepDays = 2, 3
			var all []string
			for range 4*24 + 12 {
				all = append(all, saveLater(t, s, ""))
				touch(t, dir, incrementOf(all[len(all)-1], time.Now()))
			}
			// The first save was at 01:00. The increments sort first.
			require.Equal(t, slices.Concat([]string{all[47], all[71], all[95]}, all[len(all)-s.Keep:]), namesIn(t, dir)[s.Keep:])
			saved, err := s.Save(t.Context())
			require.NoError(t, err)
			require.Equal(t, StartOf(SnapshotID(all[47])), saved.Oldest)
		},
		"a long pause or a wrong date empties no history": func(t *testing.T, s *Series, dir *Directory) {
			s.Keep, s.KeepDays = 1, 2
			first := saveLater(t, s, "")
			<-time.After(1000 * 24 * time.Hour)
			require.Equal(t, []string{first, saveLater(t, s, "")}, namesIn(t, dir))
		},
		"a backlog of increments is deleted in batches": func(t *testing.T, s *Series, _ *Directory) {
			g := &target{t: t, around: undisturbed, files: map[string][]byte{}, unfinished: map[string][]byte{}}
			for range pruneBatch + 1 {
				g.files[incrementOf("chord-"+prunedRing+"-"+longAgo+"-aaaaaaaa.snap", time.Now())] = nil
			}
			s.Store = uncheckedTarget{g}
			require.Equal(t, []string{saveLater(t, s, "")}, g.names())
		},
		"a command leaves the nodes' increments alone": func(t *testing.T, s *Series, dir *Directory) {
			base := saveLater(t, s, "")
			increment := touch(t, dir, incrementOf(base, time.Now()))
			command := seriesOf(t, prunedRing, dir, 1)
			command.Name = "command.snap"
			command.Recipients, _ = newKeys(t) // which puts the ring into its names
			require.ElementsMatch(t, []string{base, increment, saveLater(t, command, "")}, namesIn(t, dir))
		},
		"increments stay with a snapshot that cannot be deleted": func(t *testing.T, s *Series, dir *Directory) {
			base := saveLater(t, s, "")
			increment := touch(t, dir, incrementOf(base, time.Now()))
			s.Keep = 1
			s.Store = interposed{Store: dir, beforeRemove: func(name string) error {
				if name == base {
					return errInjected
				}
				return nil
			}}
			require.ElementsMatch(t, []string{base, increment, saveLater(t, s, "delete old snapshots")}, namesIn(t, dir))
		},
		"a file that another writer has just deleted is no failure": func(t *testing.T, s *Series, dir *Directory) {
			touch(t, dir, incrementOf(saveLater(t, s, ""), time.Now()))
			s.Keep = 1
			s.Store = interposed{Store: dir, beforeRemove: func(name string) error { return os.Remove(dir.Path(name)) }}
			require.Equal(t, []string{saveLater(t, s, "")}, namesIn(t, dir))
		},
		"a directory loses its leftovers before an upload, and a bucket after it": func(t *testing.T, s *Series, dir *Directory) {
			leftover := touch(t, dir, unfinished(saveLater(t, s, "")))
			<-time.After(time.Hour)
			s.Store = corrupting{dir}
			_, err := s.Save(t.Context())
			require.ErrorIs(t, err, ErrMismatch)
			require.FileExists(t, dir.Path(leftover))

			s.Store = dir
			dir.hasMember = func(uint64) bool { return true }
			dir.measure = func() (free, total uint64, ok bool) { return 0, 1 << 30, slices.Contains(namesIn(t, dir), leftover) }
			saveLater(t, s, "")
		},
		"a slow writer spares the file and the upload of a faster one": func(t *testing.T, s *Series, dir *Directory) {
			faster := chained(t, dir)
			faster.Ledger.Jobs = s.Ledger.Jobs
			s.Keep, faster.Keep = 1, 1
			var theirs, running string
			s.Store = interposed{Store: dir, beforePut: func(string) error {
				theirs = saveLater(t, faster, "")
				faster.Store = interposed{Store: dir, beforePut: func(name string) error {
					running = touch(t, dir, unfinished(name))
					return errInjected
				}}
				<-time.After(time.Hour)
				_, err := faster.Save(t.Context())
				require.ErrorIs(t, err, errInjected)
				return nil
			}}
			own := saveLater(t, s, "")
			require.ElementsMatch(t, []string{own, theirs, running}, namesIn(t, dir))
		},
		"a file that failed is deleted even if all are kept": func(t *testing.T, s *Series, dir *Directory) {
			first := saveLater(t, s, "")
			restart(s)
			s.Store = interposed{Store: dir, beforePut: func(name string) error {
				touch(t, dir, name)
				return errInjected
			}}
			<-time.After(time.Hour)
			_, err := s.Save(t.Context())
			require.ErrorIs(t, err, errInjected)
			s.Store = dir
			require.Equal(t, []string{first, saveLater(t, s, "")}, namesIn(t, dir))
		},
		"a ledger that cannot be decoded is neither used nor replaced": func(t *testing.T, s *Series, dir *Directory) {
			first := saveLater(t, s, "")
			s.Keep = 1
			for _, damaged := range []string{`["tag,1"]`, `["tag,one,,,,,,false,false"]`, `{`} {
				jobs := &LocalJobs{}
				require.NoError(t, jobs.SwapJobState(t.Context(), s.Ledger.Job, []byte(damaged), 0))
				s.Ledger.Jobs = jobs
				_, err := s.Save(t.Context())
				require.ErrorContains(t, err, "read the list of snapshot files")
				require.Equal(t, damaged, string(jobs.states[s.Ledger.Job].Value))
				require.Equal(t, []string{first}, namesIn(t, dir))
			}
		},
		"a run leaves the ledger with its last file": func(t *testing.T, s *Series, dir *Directory) {
			s.Keep = 2
			for range 4 {
				restart(s)
				saveLater(t, s, "")
			}
			var all runs
			_, err := readJob(t.Context(), s.Ledger.Jobs, s.Ledger.Job, &all)
			require.NoError(t, err)
			require.Len(t, all, s.Keep)
		},
		"untagged files are pruned on each disk": func(t *testing.T, s *Series, dir *Directory) {
			s.Keep, s.Ledger.Job = 1, NodeLedger
			for i, disk := range []*Directory{dir, NewDirectory(t.TempDir())} {
				touch(t, disk, "ring-0123abcd-"+longAgo+".snap")
				require.NoError(t, writeJob(t.Context(), s.Ledger.Jobs, job, state{Saved: time.Now(), Tagged: i > 0}, uint64(i)))
				s.Store, s.Ledger.Writer = disk, fmt.Sprint(i)
				require.Equal(t, []string{saveLater(t, s, "")}, namesIn(t, disk))
			}
		},
		"untagged files that appear later are another writer's": func(t *testing.T, s *Series, dir *Directory) {
			s.Keep = 1
			saveLater(t, s, "")
			theirs := touch(t, dir, "ring-0123abcd-"+longAgo+".snap")
			require.ElementsMatch(t, []string{theirs, saveLater(t, s, "")}, namesIn(t, dir))
		},
		"a save that was abandoned displaces nothing": func(t *testing.T, s *Series, dir *Directory) {
			first := saveLater(t, s, "")
			ctx, abandon := context.WithCancel(t.Context())
			s.Keep = 1
			s.Store = interposed{Store: dir, beforePut: func(string) error {
				abandon()
				return nil
			}}
			<-time.After(time.Hour)
			saved, err := s.Save(ctx)
			require.ErrorIs(t, errors.Join(err, saved.Warning), context.Canceled)
			require.FileExists(t, dir.Path(first))
		},
		"a snapshot that breaks off displaces nothing": func(t *testing.T, s *Series, dir *Directory) {
			first := saveLater(t, s, "")
			s.Keep = 1
			whole := snapshotOf(t, prunedRing).Bytes()
			for _, size := range []int{0, len(whole) / 2, len(whole) - 1} {
				s.Source = func(ctx context.Context, use func(context.Context, io.Reader) error) error {
					return use(ctx, bytes.NewReader(whole[:size]))
				}
				<-time.After(time.Hour)
				_, err := s.Save(t.Context())
				require.Error(t, err)
				require.Equal(t, []string{first}, namesIn(t, dir))
			}
		},
		"a snapshot that cannot be examined keeps its increments": func(t *testing.T, s *Series, dir *Directory) {
			base := saveLater(t, s, "")
			increment := touch(t, dir, incrementOf(base, time.Now()))
			// A link to itself stands for an I/O error, which no permission could cause for root.
			require.NoError(t, os.Remove(dir.Path(base)))
			require.NoError(t, os.Symlink(base, dir.Path(base)))
			_, err := s.Save(t.Context())
			require.NoError(t, err)
			require.FileExists(t, dir.Path(increment))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := NewDirectory(t.TempDir())
				test(t, chained(t, dir), dir)
			})
		})
	}
}

// TestRetention gives each file a letter, oldest first: r for a regular file, x for an extra one, u for an extra one that
// is unverified, and f for one that has failed. A capital marks the file that has just been saved.
func TestRetention(t *testing.T) {
	for _, tc := range []struct {
		keep int
		// In remains, a dash stands for a file that is deleted.
		files, remains string
	}{
		{2, "rr", "rr"},
		{2, "rrrr", "--rr"},
		{2, "rrf", "rr-"},
		{2, "xrxrx", "-rxrx"},
		{1, "urfu", "-r-u"},
		{1, "Rrr", "R-r"},
		{1, "rxxxx", "rxxxx"},
		{1, "rxxxxxx", "rxxx--x"},
		{1, "rxxxxu", "rxxxxu"},
		{2, "rxxxrxxx", "rxxxrxxx"},
		{0, "rfrxxxxxx", "r-rxxxxxx"},
	} {
		dir := NewDirectory(t.TempDir())
		var files []ownFile
		var latest fileName
		for i, kind := range tc.files {
			f := ownFile{fileName{name: touch(t, dir, fmt.Sprint(i)), stamp: "2"}, run{First: "1", Last: "2"}}
			f.run.Extra = kind == 'x' || kind == 'u'
			switch kind {
			case 'R':
				latest = f.fileName
			case 'u':
				f.stamp = "3"
			case 'f':
				f.stamp = "0"
			}
			files = append(files, f)
		}
		_, err := (&Series{Store: dir, Keep: tc.keep}).prune(t.Context(), files, latest)
		require.NoError(t, err)
		remains := []byte(tc.files)
		for i, f := range files {
			if !slices.Contains(namesIn(t, dir), f.name) {
				remains[i] = '-'
			}
		}
		require.Equal(t, tc.remains, string(remains), "keeping %d of %s", tc.keep, tc.files)
	}
}

func TestWrongDateDisplacesNoDaily(t *testing.T) {
	for days, want := range map[string]string{"10 11 30 12 13": "11 12 13", "10 11 12 01 01": "11 12 01", "10 10 11": "10 11"} {
		var files []ownFile
		for day := range strings.FieldsSeq(days) {
			files = append(files, ownFile{fileName{name: day, stamp: "202701" + day}, run{First: "1", Last: "3"}})
		}
		require.Equal(t, strings.Fields(want), dailiesOf(files, 3), days)
	}
}

// An empty listing would mean that all snapshots are gone.
func TestUnreadableDirectoryIsNotEmpty(t *testing.T) {
	dir := NewDirectory(t.TempDir() + "/unmounted")
	_, err := dir.List(t.Context(), "")
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.ErrorIs(t, dir.RemoveUnfinished(t.Context(), func(string) bool { return true }), fs.ErrNotExist)
}

func TestDirectoryListsOnlyCompleteFiles(t *testing.T) {
	dir := NewDirectory(t.TempDir())
	touch(t, dir, "file")
	touch(t, dir, unfinished("file"))
	require.NoError(t, os.Mkdir(dir.Path("folder"), 0o700))
	require.NoError(t, os.Symlink("gone", dir.Path("link")))
	files, err := dir.List(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, files, 1)
	require.Equal(t, "file", files[0].Name)
	files, err = dir.List(t.Context(), "other")
	require.NoError(t, err)
	require.Empty(t, files)
}

func TestDirectoryRemovesOnlyUnfinishedFiles(t *testing.T) {
	dir := NewDirectory(t.TempDir())
	kept := []string{"f", ".f", ".f.tmp", ".f.x.tmp", "f.1.tmp", ".f.1.tmp.bak", unfinished("other")}
	for _, name := range append(kept, unfinished("f")) {
		touch(t, dir, name)
	}
	require.NoError(t, dir.RemoveUnfinished(t.Context(), func(name string) bool { return name != "other" }))
	require.NoError(t, dir.Probe(t.Context()))
	require.ElementsMatch(t, kept, namesIn(t, dir))
}

func TestFailedPutKeepsTheEarlierFile(t *testing.T) {
	dir := NewDirectory(t.TempDir())
	whole := snapshotOf(t, "r").Bytes()
	require.NoError(t, os.WriteFile(dir.Path("f"), []byte("earlier"), 0o600))
	for name, tc := range map[string]struct {
		store     Store
		overwrite bool
		snapshot  []byte
	}{
		"no overwriting":     {dir, false, whole},
		"truncated source":   {dir, true, whole[:len(whole)-1]},
		"different readback": {corrupting{dir}, true, whole},
	} {
		_, err := Put(t.Context(), tc.store, "f", tc.overwrite, bytes.NewReader(tc.snapshot), nil)
		require.Error(t, err, name)
		content, err := os.ReadFile(dir.Path("f"))
		require.NoError(t, err, name)
		require.Equal(t, "earlier", string(content), name)
		require.Equal(t, []string{"f"}, namesIn(t, dir), name)
	}
}
