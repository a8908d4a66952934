package timesync

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

const (
	fileName     = "clock.json"
	maxFileBytes = 4096
	// saveInterval is the time between two writes of the file. postponedSaveInterval takes its place
	// while deletion is postponed.
	saveInterval          = 10 * time.Minute
	postponedSaveInterval = time.Minute
)

// file is the content of clock.json. It persists the clock by which the node deletes old data (see expiry), and the
// bounds of its time.
type file struct {
	Time time.Time `json:"time"`
	// ExpiryTime is earlier than Time while deletion is postponed.
	ExpiryTime time.Time `json:"expiry_time"`
	// LatestTime is later than Time while the nodes' clocks differ. The files of releases up to 0.6.0 lack it.
	LatestTime time.Time `json:"latest_time"`
	// PostponedMillis is how long deletion has been postponed so far, counting only the time that the node was
	// running.
	PostponedMillis int64 `json:"postponed_ms"`
}

// readFile returns the saved state, as if no time had passed since. If there is none, saved is the value never.
func (m *Monitor) readFile() (e expiry, saved bounds) {
	name := filepath.Join(m.cfg.Dir, fileName)
	f, err := load(m.cfg.FS, name)
	if errors.Is(err, fs.ErrNotExist) {
		return e, never
	}
	if err != nil {
		m.cfg.Logger.Warn("can't read the time at which the node last ran, so a clock jump since then is not detected", "file", name, "error", err)
		return e, never
	}
	started := m.source.started
	e = expiry{offset: f.ExpiryTime.Sub(started), seen: f.Time.Sub(started)}
	if f.ExpiryTime.Before(f.Time) {
		e.jumpedAt = started.Add(-time.Duration(f.PostponedMillis) * time.Millisecond)
	}
	return e, bounds{e.offset, max(e.seen, f.LatestTime.Sub(started))}
}

func load(fsys vfs.FS, name string) (f file, err error) {
	b, err := vfs.ReadFile(fsys, name, maxFileBytes)
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return f, err
	}
	if f.ExpiryTime.Unix() < 0 || f.Time.Before(f.ExpiryTime) || f.PostponedMillis < 0 {
		return f, errors.New("its times are invalid")
	}
	return f, nil
}

func (m *Monitor) writeFile(st *state) error {
	e := st.expiry
	now := m.cfg.Machine.Now()
	steady := m.source.steady(now).UTC()
	f := file{Time: steady.Add(e.seen), ExpiryTime: steady.Add(e.offset), LatestTime: steady.Add(st.latest)}
	if e.postponed() {
		f.PostponedMillis = now.Sub(e.jumpedAt).Milliseconds()
	}
	b, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(m.cfg.FS, filepath.Join(m.cfg.Dir, fileName), append(b, '\n'))
}

// keepSaving writes the file on request and at intervals, until ctx ends. An outdated file can only
// postpone deletion without need, so a failed write is merely logged.
func (m *Monitor) keepSaving(ctx context.Context) {
	for {
		pause := saveInterval
		if m.source.state.Load().expiry.postponed() {
			pause = postponedSaveInterval
		}
		due, stop := clock.After(m.cfg.Machine, pause)
		clock.Select(m.cfg.Machine, due, m.save, ctx.Done())
		stop()
		st := m.source.state.Load()
		if st.mode != starting {
			if err := m.writeFile(st); err != nil {
				m.cfg.Logger.Warn("can't save the node's time; it is tried again", "file", filepath.Join(m.cfg.Dir, fileName), "error", err)
			}
		}
		if ctx.Err() != nil {
			return
		}
	}
}
