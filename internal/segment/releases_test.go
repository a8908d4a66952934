package segment

import (
	"archive/zip"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/manifest"
	"github.com/chronik-go/chronik/internal/segment/seal"
	"github.com/chronik-go/chronik/internal/vfs"
)

// testdata/releases.zip has directories that this package of each release has written. Each got 27
// batches with repeated keys, tombstones, four leader epochs and, since 0.2.0, aborted
// transactions:
//
//   - stopped was closed.
//   - compacted was closed after two passes, of which the second has removed tombstones.
//   - killed was flushed after 20 batches, and never closed.
//
// Format 4 must be able to take their .log files as they are, with the sums that 0.3.0 has stored.
func TestFormat4ReadsTheFilesOfEveryRelease(t *testing.T) {
	archive, err := zip.OpenReader("testdata/releases.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	for _, release := range []string{"0.1.0", "0.2.0", "0.3.0"} {
		for _, kind := range []string{"stopped", "compacted", "killed"} {
			t.Run(release+"/"+kind, func(t *testing.T) {
				f := &formats{t: t, at: onDisk(t, small)}
				f.at.fs = vfs.Unsynced{}
				dir, err := fs.Sub(archive, release+"/"+kind)
				f.must(err)
				f.must(errors.Join(os.CopyFS(f.at.dir, dir), os.CopyFS(f.at.dir+"-4", dir)))
				m, confirmed := f.describe()
				if len(m.Rows) < 3 || release == "0.3.0" && confirmed < 2 {
					t.Errorf("%d segments, of which %d have a stored sum", len(m.Rows), confirmed)
				}
				f.open(m)
				defer f.close()
				scrub(t, f.old) // it answers no lookup by time before
				for seed := range uint64(5) {
					f.compare(rand.New(rand.NewPCG(seed, 4)))
					f.checkpoint()
				}
			})
		}
	}
}

// describe makes a manifest for the old log's files by reading them. It writes no seal, so the
// first reads rebuild those. confirmed counts the rows whose sums the old log has stored.
func (f *formats) describe() (m *manifest.Manifest, confirmed int) {
	l := f.at.open()
	defer closeLog(f.t, l)
	_, err := l.CheckTimes(l.EndOffset()) // ends an active segment whose timestamps are in doubt
	f.must(err)
	m, c := manifest.New(0, 0), l.CleanPoint()
	m.Geometry = seal.Geometry{BlockBytes: 130, PageEntries: 2}
	m.Cleaning = manifest.Cleaning{Holes: c.Holes, Horizon: c.Horizon, Clean: c.Clean, DeleteAt: c.DeleteAt}
	for _, e := range l.epochs {
		m.Epochs = m.Epochs.Note(e.epoch, e.start)
	}
	logs := content(f.t, f.at.fs, f.at.dir, logExt)
	for i, s := range l.segs {
		if s.end == s.base {
			break
		}
		b := seal.Builder{Geometry: m.Geometry, State: seal.Empty(uint64(i), s.base)}
		f.must(record.Each(logs[s.log.Name()], func(h record.Header, batch []byte) error {
			newest, err := seal.Newest(h, batch, true)
			b.Add(h, batch, newest)
			return err
		}))
		if s.summed && s.summary.batches >= 0 {
			if confirmed++; s.summary.sum != b.End.Sum {
				f.t.Errorf("segment %d has the sum %x, stored is %x", s.base, b.End.Sum, s.summary.sum)
			}
		}
		b.End.Offset = s.end
		m.Rows = append(m.Rows, manifest.Row{State: b.State, Closed: i+1 < len(l.segs)})
	}
	return m, confirmed
}
