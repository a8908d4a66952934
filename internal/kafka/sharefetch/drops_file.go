package sharefetch

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

const (
	// dropsName is the file in the data directory that keeps the counts of dropped jobs across a restart. Only the status
	// needs it, so a node runs without it.
	dropsName     = "dropped-jobs.json"
	maxDropsBytes = 64 << 20
	// savePause is the least time between the writes that drops cause. WatchQueues saves the rest.
	savePause = time.Second
)

type dropsFile struct {
	mu    sync.Mutex
	fs    vfs.FS // nil before LoadDrops
	path  string
	saved time.Time
}

// storedDrops is an element of the file's JSON array.
type storedDrops struct {
	RaftGroup uint64    `json:"raft_group"`
	Group     string    `json:"group"`
	Jobs      int64     `json:"jobs"`
	Latest    time.Time `json:"latest"`
}

// LoadDrops reads the counts of dropped jobs from a data directory, and makes the engine save them there.
func (e *Engine) LoadDrops(fsys vfs.FS, dir string) {
	f := &e.dropFile
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fs = fsys
	f.path = filepath.Join(dir, dropsName)

	var stored []storedDrops
	data, err := vfs.ReadFile(fsys, f.path, maxDropsBytes)
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.env.Logger.Warn("the counts of dropped jobs can't be read", "err", err)
	}

	for _, d := range stored {
		if e.env.Clock.Now().Sub(d.Latest) < dropsKept {
			e.health.addDrops(queueID{d.RaftGroup, d.Group}, d.Jobs, d.Latest)
		}
	}
}

// saveDrops writes the file if it is outdated, and at least pause old. It does not wait for a write that is under way.
func (e *Engine) saveDrops(pause time.Duration) {
	f := &e.dropFile
	if !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()

	now := e.env.Clock.Now()
	if f.fs == nil || pause > 0 && now.Sub(f.saved) < pause {
		return
	}
	stored := e.health.takeUnsaved()
	if stored == nil {
		return
	}

	f.saved = now
	data, _ := json.Marshal(stored) // Its types always marshal.
	if err := vfs.WriteFileAtomic(f.fs, f.path, data); err != nil {
		e.env.WarnRateLimited("the counts of dropped jobs can't be saved", "err", err)
	}
}

// takeUnsaved returns all drops if they have changed since its last call, and otherwise nil.
func (h *queueHealth) takeUnsaved() (stored []storedDrops) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.unsaved {
		return nil
	}

	h.unsaved = false
	for id, d := range h.drops {
		stored = append(stored, storedDrops{id.raftGroup, id.group, d.jobs, d.latest})
	}
	slices.SortFunc(stored, func(a, b storedDrops) int {
		return cmp.Or(cmp.Compare(a.RaftGroup, b.RaftGroup), cmp.Compare(a.Group, b.Group))
	})
	return stored
}
