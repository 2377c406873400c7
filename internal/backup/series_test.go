package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

// fewRuns is a limit for ledgers that a test reaches quickly.
const fewRuns = 8

// cutOf is a ring's data, with a number of keys.
type cutOf int

func (cutOf) At() time.Time { return time.Now() }

func (c cutOf) Each(_ string, _ bool, take func(*ringadmin.InstantEntry) error) error {
	for i := range int(c) {
		e := &ringadmin.InstantEntry{}
		e.Key = fmt.Sprintf("%04d", i)
		if err := take(e); err != nil {
			return err
		}
	}
	return nil
}

func snapshotWith(t *testing.T, info snapfile.Info, keys int) *bytes.Buffer {
	var b bytes.Buffer
	info.Agent = "test"
	require.NoError(t, (&snapfile.Source{Instance: cutOf(keys), Info: info}).Write(&b))
	return &b
}

func snapshotOf(t *testing.T, ring string) *bytes.Buffer {
	return snapshotWith(t, snapfile.Info{RingID: ring}, 1)
}

func newKeys(t *testing.T) (recipients Recipients, ids Identities) {
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	require.NoError(t, recipients.Add(key.Recipient().String()+"\n"))
	ids, err = ReadIdentities(strings.NewReader("\ufeff# a comment\r\n " + key.String() + " \r\n"))
	require.NoError(t, err)
	return recipients, ids
}

func TestSavedIdentities(t *testing.T) {
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	for name, saved := range savedtext.Forms(key.String() + "\n# a comment\n") {
		ids, err := ReadIdentities(strings.NewReader(saved))
		require.NoError(t, err, name)
		require.Equal(t, Identities{key}, ids, name)
	}
}

func namesIn(t *testing.T, d *Directory) (names []string) {
	files, err := os.ReadDir(d.path)
	require.NoError(t, err)
	for _, f := range files {
		names = append(names, f.Name())
	}
	return names
}

// seriesOf returns the series of a command in a new ring.
func seriesOf(t *testing.T, ring string, store Store, keep int) *Series {
	file := snapshotOf(t, ring).Bytes()
	return &Series{
		Source: func(ctx context.Context, use func(context.Context, io.Reader) error) error {
			return use(ctx, bytes.NewReader(file))
		},
		Store: store, Ledger: &Ledger{Jobs: &LocalJobs{}, Job: CommandLedger}, Name: "ring.snap", Keep: keep,
	}
}

// saveLater saves after an hour, expects a warning that matches, and returns the file's name.
func saveLater(t *testing.T, s *Series, warning string) string {
	t.Helper()
	<-time.After(time.Hour)
	saved, err := s.Save(t.Context())
	require.NoError(t, err)
	if warning == "" {
		require.NoError(t, saved.Warning)
	} else {
		require.ErrorContains(t, saved.Warning, warning)
	}
	return filepath.Base(saved.File)
}

// refusing is a ring that fails its reads or its writes.
type refusing struct {
	Jobs
	read, write error
}

func (r *refusing) JobState(ctx context.Context, job string) (*backend.Entry, error) {
	if r.read != nil {
		return nil, r.read
	}
	return r.Jobs.JobState(ctx, job)
}

func (r *refusing) SwapJobState(ctx context.Context, job string, state []byte, index uint64) error {
	if r.write != nil {
		return r.write
	}
	return r.Jobs.SwapJobState(ctx, job, state, index)
}

func TestSeries(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *Series, *Directory){
		"the untagged files of this ring age out, and no others": func(t *testing.T, s *Series, dir *Directory) {
			others := []string{"ring-19990101T000000Z.snap", "ring-other-19990101T000000Z.snap.age", "ring-mine.snap"}
			for _, name := range others {
				require.NoError(t, os.WriteFile(dir.Path(name), snapshotOf(t, "other").Bytes(), 0o600))
			}
			newer, unfinished := "ring-r-19990103T000000Z.snap.age", ".ring-r-19990101T000000Z.snap.age.1.tmp"
			for _, name := range []string{"ring-19990102T000000Z.snap", newer, unfinished} {
				require.NoError(t, os.WriteFile(dir.Path(name), snapshotOf(t, "r").Bytes(), 0o600))
			}
			plain := saveLater(t, s, "")
			require.ElementsMatch(t, append(others, newer, plain), namesIn(t, dir))
			s.Recipients, _ = newKeys(t)
			last := []string{saveLater(t, s, ""), saveLater(t, s, "")}
			require.Regexp(t, `^ring-r-20000101T030000Z-\w{8}\.snap\.age$`, last[1])
			require.ElementsMatch(t, append(others, last...), namesIn(t, dir))
		},
		"a series whose name begins the same keeps its files": func(t *testing.T, s *Series, dir *Directory) {
			daily := seriesOf(t, "r", dir, 3)
			daily.Name, daily.Ledger.Jobs = "ring-daily.snap", s.Ledger.Jobs
			kept := []string{saveLater(t, daily, "")}
			daily.Recipients, _ = newKeys(t)
			kept = append(kept, saveLater(t, daily, ""))
			unfinished := "." + kept[1] + ".1.tmp"
			require.NoError(t, os.WriteFile(dir.Path(unfinished), nil, 0o600))
			saveLater(t, s, "")
			kept = append(kept, unfinished, saveLater(t, s, ""), saveLater(t, s, ""))
			require.ElementsMatch(t, kept, namesIn(t, dir))
		},
		"restores neither shorten the history nor fill the target": func(t *testing.T, s *Series, dir *Directory) {
			var saved []string
			schedule := &Schedule{Jobs: &LocalJobs{}, Node: "a", Interval: 24 * time.Hour}
			schedule.Save = func(ctx context.Context) error {
				file, err := s.Save(ctx)
				saved = append(saved, filepath.Base(file.File))
				return errors.Join(err, file.Warning)
			}
			step := func(after time.Duration) {
				<-time.After(after)
				_, err := schedule.step(t.Context())
				require.NoError(t, err)
			}
			restoreHourly := func(times int) {
				for range times {
					require.NoError(t, MarkRestore(t.Context(), schedule.Jobs))
					step(time.Hour)
				}
			}
			step(0)
			step(schedule.Interval)
			restoreHourly(23)
			require.Equal(t, slices.Concat(saved[:5], saved[24:]), namesIn(t, dir))
			restoreHourly(1) // in place of the regular save
			require.Equal(t, slices.Concat(saved[1:5], saved[24:]), namesIn(t, dir))
			step(schedule.Interval)
			require.Equal(t, saved[25:], namesIn(t, dir))
		},
		"extra files stay where increments depend on them": func(t *testing.T, s *Series, dir *Directory) {
			s.KeepsExtras = true
			schedule := &Schedule{Jobs: &LocalJobs{}, Node: "a", Interval: 24 * time.Hour}
			schedule.Save = func(ctx context.Context) error {
				file, err := s.Save(ctx)
				return errors.Join(err, file.Warning)
			}
			const saves = 2 * maxExtra
			for range saves {
				_, err := schedule.step(t.Context())
				require.NoError(t, err)
				require.NoError(t, MarkRestore(t.Context(), schedule.Jobs))
				<-time.After(time.Hour)
			}
			require.Len(t, namesIn(t, dir), saves)
		},
		"evicted files are reported, and other targets lose none": func(t *testing.T, s *Series, dir *Directory) {
			busyDir := NewDirectory(t.TempDir())
			busy := seriesOf(t, "r", busyDir, 0)
			restart := func(series *Series, warning string) string {
				series.Ledger = &Ledger{Jobs: s.Ledger.Jobs, Job: CommandLedger, limit: fewRuns}
				return saveLater(t, series, warning)
			}
			restart(s, "")
			restart(s, "")
			for range 2 * fewRuns {
				restart(busy, "")
			}
			require.Equal(t, []string{restart(s, ""), restart(s, "")}, namesIn(t, dir))
			busy.Keep = 1
			last := restart(busy, "no longer pruned")
			evicted := slices.DeleteFunc(namesIn(t, busyDir), func(name string) bool { return name == last })
			restart(busy, fmt.Sprintf("(%d, up to %s)", len(evicted), busyDir.Path(slices.Max(evicted))))
			for _, name := range evicted {
				require.NoError(t, os.Remove(busyDir.Path(name)))
			}
			restart(busy, "")
		},
		"a full target is pruned first, but never below Keep": func(t *testing.T, s *Series, dir *Directory) {
			const capacity = 4
			dir.hasMember = func(uint64) bool { return true }
			dir.measure = func() (free, total uint64, ok bool) { return 0, 1 << 30, len(namesIn(t, dir)) > capacity }
			s.Keep = capacity
			var saved []string
			for range capacity {
				saved = append(saved, saveLater(t, s, ""))
			}
			_, err := s.Save(t.Context())
			require.ErrorContains(t, err, "keep fewer")
			require.Equal(t, saved, namesIn(t, dir))

			s.Keep, s.Store = 2, corrupting{dir}
			for range 3 {
				_, err = s.Save(t.Context())
				require.ErrorIs(t, err, ErrMismatch)
				require.Equal(t, saved[2:], namesIn(t, dir))
			}
			s.Store = dir
			require.Equal(t, []string{saved[3], saveLater(t, s, "")}, namesIn(t, dir))
		},
		"uploads that cannot be read back neither pile up nor displace any": func(t *testing.T, s *Series, dir *Directory) {
			verified := []string{saveLater(t, s, ""), saveLater(t, s, "")}
			s.Store = writeOnly{dir}
			for range 6 {
				<-time.After(time.Hour)
				_, err := s.Save(t.Context())
				require.ErrorIs(t, err, errUnreadable)
				require.Subset(t, namesIn(t, dir), verified)
				require.LessOrEqual(t, len(namesIn(t, dir)), s.Keep+2)
			}
			require.Len(t, namesIn(t, dir), s.Keep+2, "the last upload is deleted only once there is a newer one")
			s.Store = dir
			require.Equal(t, []string{verified[1], saveLater(t, s, "")}, namesIn(t, dir))
		},
		"restarts neither shorten the history nor fill the target": func(t *testing.T, s *Series, dir *Directory) {
			var saved []string
			restartHourly := func(times int) {
				for range times {
					s.Ledger = &Ledger{Jobs: s.Ledger.Jobs, Job: CommandLedger, Interval: 8 * time.Hour}
					saved = append(saved, saveLater(t, s, ""))
				}
			}
			restartHourly(8)
			require.Equal(t, slices.Concat(saved[:4], saved[7:]), namesIn(t, dir))
			restartHourly(9) // The first and the last of these are regular.
			require.Equal(t, slices.Concat(saved[8:12], saved[15:]), namesIn(t, dir))
		},
		"records beyond the first token are saved, and do not delay the first keys": func(t *testing.T, s *Series, dir *Directory) {
			ring := &snapfile.Source{Instance: cutOf(0), Info: snapfile.Info{Agent: "test"}}
			s.Keep = 0
			s.Source = func(ctx context.Context, use func(context.Context, io.Reader) error) error {
				var file bytes.Buffer
				require.NoError(t, ring.Write(&file))
				return use(ctx, &file)
			}
			schedule := &Schedule{Jobs: &LocalJobs{}, Node: "a", Interval: time.Hour}
			schedule.Save = func(ctx context.Context) error {
				_, err := s.Save(ctx)
				return err
			}
			expect := func(after time.Duration, files int) {
				t.Helper()
				for end := time.Now().Add(after); time.Now().Before(end); {
					pause, err := schedule.step(t.Context())
					require.NoError(t, err)
					<-time.After(pause)
				}
				require.Len(t, namesIn(t, dir), files)
			}
			ring.Records = []*jsonl.Entry{{Key: "state", Record: true}, {Key: "token/first", Record: true}}
			expect(time.Minute, 0)
			ring.Records = append(ring.Records, &jsonl.Entry{Key: "token/second", Record: true})
			expect(time.Minute, 1)
			expect(schedule.RetryDelay(), 2)
			expect(time.Hour, 3)
			require.NoError(t, MarkRestore(t.Context(), schedule.Jobs))
			expect(time.Minute, 4)
			ring.Instance = cutOf(1)
			expect(time.Minute, 5)
			expect(schedule.RetryDelay(), 6)
			expect(time.Hour, 7)
		},
		"a lost volume is reported until it is back": func(t *testing.T, s *Series, dir *Directory) {
			s.Keep = 3
			saveLater(t, s, "")
			require.NoError(t, os.Rename(dir.path, dir.path+"-volume"))
			_, err := s.Save(t.Context())
			require.ErrorContains(t, err, "mount its volume")
			require.NoError(t, os.Mkdir(dir.path, 0o700))
			for range 2 {
				s.Ledger = &Ledger{Jobs: s.Ledger.Jobs, Job: CommandLedger} // a restart
				saveLater(t, s, "are missing")
			}
			require.NoError(t, os.RemoveAll(dir.path))
			require.NoError(t, os.Rename(dir.path+"-volume", dir.path))
			saveLater(t, s, "")
		},
		"lost files are reported for one retention period": func(t *testing.T, s *Series, dir *Directory) {
			require.NoError(t, os.Remove(dir.Path(saveLater(t, s, ""))))
			saveLater(t, s, "are missing")
			saveLater(t, s, "are missing")
			saveLater(t, s, "")
		},
		"the report of lost files ends without pruning too": func(t *testing.T, s *Series, dir *Directory) {
			s.Keep = 0
			require.NoError(t, os.Remove(dir.Path(saveLater(t, s, ""))))
			for range lossReports {
				saveLater(t, s, "ends 24 saves after")
			}
			saveLater(t, s, "")
		},
		"a ring that accepts no writes gets its snapshots": func(t *testing.T, s *Series, dir *Directory) {
			ring := &refusing{Jobs: s.Ledger.Jobs, write: syscall.ENOSPC}
			s.Ledger.Jobs = ring
			for range 3 {
				saveLater(t, s, "no space")
			}
			require.Len(t, namesIn(t, dir), 2)
			ring.write = nil
			last := saveLater(t, s, "")
			s.Ledger = &Ledger{Jobs: ring, Job: CommandLedger}
			require.ElementsMatch(t, []string{last, saveLater(t, s, "")}, namesIn(t, dir))
		},
		"a command sends nothing of one ring to the next": func(t *testing.T, s *Series, dir *Directory) {
			s.Ledger.Jobs = &refusing{Jobs: s.Ledger.Jobs, write: syscall.ENOSPC}
			saveLater(t, s, "no space")
			kept := []string{saveLater(t, s, "no space"), saveLater(t, s, "no space")}
			require.ElementsMatch(t, kept, namesIn(t, dir))
			s.Source = seriesOf(t, "new", dir, 0).Source
			require.ElementsMatch(t, append(kept, saveLater(t, s, "no space")), namesIn(t, dir))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := NewDirectory(t.TempDir())
				test(t, seriesOf(t, "r", dir, 2), dir)
			})
		})
	}
}

func TestCrashLoopEvictsNoVerifiedRun(t *testing.T) {
	all := runs{{Tag: "verified", Order: 1, Last: "1", Tried: "1"}}
	for range 2 * fewRuns {
		all = all.with(all.next("", place{}, "2", nil, false, false)).trimmed(fewRuns)
	}
	require.Len(t, all, fewRuns)
	require.Equal(t, "verified", all.without(evictedTag)[0].Tag)
}

func TestFullLedgerFitsInARequest(t *testing.T) {
	all := make(runs, maxRuns)
	for i := range all {
		all[i] = run{
			Tag: newTag(), Order: 1<<32 + uint64(i), place: place{Writer: shortHash("a"), Target: shortHash("b")},
			First: "20000101T000000Z", Last: "20000102T000000Z", Tried: "20000103T000000Z",
			AfterLoss: i%2 == 0, Extra: i%3 == 0,
		}
	}
	state, err := json.Marshal(all)
	require.NoError(t, err)
	require.NoError(t, CheckLedger(state))
	require.Less(t, len(state), 256<<10)
	require.NoError(t, json.Unmarshal(state, new([]string)), "each run is one value")
	var decoded runs
	require.NoError(t, json.Unmarshal(state, &decoded))
	require.Equal(t, all, decoded)
	require.Error(t, CheckLedger([]byte(`["tag,1"]`)))
}

func TestNewFileRanksAfterASlowUpload(t *testing.T) {
	here := place{Writer: "a", Target: "shared"}
	own := run{Tag: "own", Order: 1, place: here, First: "1", Last: "1", Tried: "1"}
	present := []ownFile{{fileName{stamp: "1", tag: own.Tag}, own}}
	slow := run{Tag: "slow", Order: 2, place: place{Writer: "b", Target: here.Target}, Tried: "2"}
	require.Greater(t, runs{own, slow}.next(own.Tag, here, "3", present, true, false).Order, slow.Order)
	slow.Target = "elsewhere"
	require.Equal(t, own.Tag, runs{own, slow}.next(own.Tag, here, "3", present, true, false).Tag)
}

// TestTwoMachinesFitInTheLedger covers commands that take turns, with the same path on different disks. If each save
// began a run, the ledger would evict files before they expire, and the disks would fill up.
func TestTwoMachinesFitInTheLedger(t *testing.T) {
	var all runs
	tags, files := map[string]string{}, map[string][]fileName{}
	for i := range fewRuns {
		for _, writer := range []string{"a", "b"} {
			stamp := fmt.Sprintf("%04d", i)
			at := place{Writer: writer, Target: "same"}
			r := all.next(tags[writer], at, stamp, all.own(files[writer]), true, false)
			r.First, r.Last = cmp.Or(r.First, stamp), stamp
			all = all.with(r).trimmed(fewRuns)
			tags[writer], files[writer] = r.Tag, append(files[writer], fileName{stamp: stamp, tag: r.Tag})
		}
	}
	require.Equal(t, fewRuns, len(all.own(files["a"])))
	require.Len(t, all, 2)
}

func TestRingOf(t *testing.T) {
	series := &Series{Name: "chord.snap", NameRing: true}
	names := series.namesOf(&snapfile.Info{RingID: "0123abcd45", RingName: "a/b.c-d"})
	require.Equal(t, "0123abcd-a_b.c-d", RingOf(names.of("20000101T000000Z", newTag()).name))
	require.Equal(t, "0123abcd", RingOf("chord-0123abcd-20000101T000000Z.snap.age"))
	require.Empty(t, RingOf("ring-20000101T000000Z.snap"))
}

// corrupting is a store that appends a byte to each file.
type corrupting struct{ Store }

func (c corrupting) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	return c.Store.Put(ctx, name, overwrite, write, func(r io.Reader) error { return check(io.MultiReader(r, strings.NewReader("x"))) })
}

var errUnreadable = errors.New("access denied")

// writeOnly keeps each file, but cannot read it back.
type writeOnly struct{ Store }

func (u writeOnly) Put(ctx context.Context, name string, overwrite bool, write func(io.Writer) error, check func(io.Reader) error) error {
	return errors.Join(u.Store.Put(ctx, name, overwrite, write, check), errUnreadable)
}

func TestPutLeavesNoBadFile(t *testing.T) {
	dir := NewDirectory(t.TempDir())
	recipients, _ := newKeys(t)
	whole := snapshotOf(t, "r")
	_, err := Put(t.Context(), dir, "f", false, bytes.NewReader(whole.Bytes()[:whole.Len()-1]), recipients)
	require.ErrorIs(t, err, snapfile.ErrDamaged)
	_, err = Put(t.Context(), corrupting{dir}, "f", false, whole, recipients)
	require.ErrorIs(t, err, ErrMismatch)
	_, err = Put(t.Context(), dir, "f.AGE", false, snapshotOf(t, "r"), nil)
	require.ErrorContains(t, err, "would not be encrypted")
	require.Empty(t, namesIn(t, dir))
}

func TestDecrypt(t *testing.T) {
	recipients, right := newKeys(t)
	_, wrong := newKeys(t)
	var file bytes.Buffer
	_, err := Copy(&file, snapshotOf(t, "r"), recipients)
	require.NoError(t, err)
	read := func(ids Identities, file []byte) error {
		_, err := snapfile.Read(ids.Decrypt(bytes.NewReader(file)), nil, func(*jsonl.Entry) error { return nil })
		return err
	}
	require.NoError(t, read(right, file.Bytes()))
	require.NoError(t, read(right, snapshotOf(t, "r").Bytes()))
	require.ErrorIs(t, read(right, file.Bytes()[:file.Len()-1]), snapfile.ErrDamaged)
	require.Equal(t, snapfile.ErrWrongKey, read(wrong, file.Bytes()))
	require.ErrorContains(t, read(nil, file.Bytes()), "with -identity")
}
