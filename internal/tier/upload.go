package tier

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/segment/manifest"
)

const (
	// roundObjects is how many objects of a partition one command adds at most.
	roundObjects = 8
	// companyInterval is how often groups' offsets and schemas are uploaded at least.
	companyInterval = 10 * time.Minute
)

// plan says up to which offset records may be uploaded, and whether some should be.
func (j *job) plan(cfg *partition.TopicConfig, pin *pinning) (limit int64, due bool) {
	now, list, tiering := j.s.Clock.Now(), j.t.List(), cfg.Tiering
	limit, from := j.p.LastStable(), max(list.End, j.p.LogStart())
	interval, steady := j.s.UploadInterval(), tiering.Enabled && !tiering.Paused
	if j.accompanies.Load() {
		interval, steady = min(interval, companyInterval), true
	}
	if !steady && pin == nil {
		j.setDue(false)
		return limit, false
	}
	waited, appends := now.Sub(time.UnixMilli(list.Uploaded)).Abs() >= interval, false
	_ = j.t.Local(func(l *segment.Log) error { // A closed replica has nothing to upload.
		st, lag := l.State(), tiering.Lag
		if mirrors(list, cfg, st) {
			stale := st.Holes > j.p.LogStart() && fingerprint(st.Cleaning) != list.Cleaned
			due = waited && (from < limit || stale) || pin != nil && pin.end <= limit && (from < pin.end || stale)
			return nil
		}
		if pin == nil && lag.Age != 0 && lag.Bytes != 0 && (lag.Age > 0 || lag.Bytes > 0) {
			limit = min(limit, lag.Start(l, now))
		}
		switch appends = from < limit; {
		case !appends:
		case pin != nil && pin.end <= limit:
			j.goal = pin.end
		case from < j.goal:
		case waited, tiering.Offloads && min(tiering.Local.Start(l, now), st.ClosedEnd) > from:
			j.goal = limit
		}
		return nil
	})
	due = due || appends && j.worthAnObject(from, limit)
	j.setDue(due)
	return limit, due
}

func (j *job) setDue(due bool) {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	if !due {
		j.dueSince = time.Time{}
	} else if j.dueSince.IsZero() {
		j.dueSince = j.s.Clock.Now()
	}
}

func (j *job) worthAnObject(from, limit int64) bool {
	return from < j.goal || bytesFrom(j.t, from)-bytesFrom(j.t, limit) >= j.s.ObjectBytes
}

func (j *job) state() (st segment.State, err error) {
	err = j.t.Local(func(l *segment.Log) error {
		st = l.State()
		return nil
	})
	return st, err
}

// upload commits one round of objects with records below limit.
func (j *job) upload(ctx context.Context, cfg *partition.TopicConfig, limit int64) error {
	return j.change(ctx, func(next *remote.List) error {
		before, err := j.state()
		if err = cmp.Or(err, j.dropDeleted(ctx, next)); err != nil {
			return err
		}
		if mirrors(next, cfg, before) {
			return j.mirror(ctx, next)
		}
		if err := j.round(ctx, next, limit, j.worthAnObject); err != nil {
			return err
		}
		after, err := j.state()
		if mirrors(next, cfg, after) { // Compaction has just been turned on.
			return segment.ErrReplaced
		}
		if next.End >= j.goal {
			next.Uploaded = j.s.Clock.Now().UnixMilli()
		}
		if err == nil && !j.worthAnObject(next.End, limit) {
			j.setDue(false) // It has caught up, though more may have come meanwhile.
		}
		return err
	})
}

// round uploads objects at the same time, from the end of next on, and adds them to it. wanted is
// asked before each.
func (j *job) round(ctx context.Context, next *remote.List, limit int64, wanted func(from, limit int64) bool) error {
	s, puts := j.s, clock.Group{Clock: j.s.Clock}
	var objects []remote.Object
	var errs [roundObjects]error
	for at := next.End; at < limit && len(objects) < roundObjects && wanted(at, limit); {
		if s.Busy() {
			_ = clock.Sleep(ctx, s.Clock, s.Tick/4) // The upload notices the end of ctx.
		}
		failed := &errs[len(objects)]
		buf, err := clock.Recv(s.Clock, ctx, s.buffers)
		if *failed = err; err != nil {
			break
		}
		o, data, err := j.build(buf, at, limit, s.ObjectBytes)
		if *failed = err; err != nil {
			s.buffers <- buf
			break
		}
		o.Stamp(next.Version)
		objects, at = append(objects, o), o.To
		puts.Go(func() {
			*failed = j.put(ctx, o, data)
			s.buffers <- data
		})
	}
	puts.Wait()
	if err := cmp.Or(errs[:]...); err != nil {
		return err
	}
	return cmp.Or(j.add(ctx, next, objects...), j.describe(next))
}

// describe completes a list with what the local log knows about its records.
func (j *job) describe(next *remote.List) error {
	return j.t.Local(func(l *segment.Log) error {
		epochs := next.Epochs.With(segment.Uploads{Log: l}.Epochs()).From(next.Start)
		next.Epochs = slices.DeleteFunc(epochs, func(e manifest.EpochStart) bool { return e.Start >= next.End })
		next.Holes = max(next.Holes, min(l.State().Holes, next.End))
		return nil
	})
}

func (j *job) put(ctx context.Context, o remote.Object, data []byte) error {
	if j.t.Term() != j.term {
		return multiraft.ErrNotLeader
	}
	err := j.s.store.Put(ctx, j.t.Folder().Key(o.Name()), data)
	if err == nil {
		j.steps.Add(1)
	}
	return err
}

func (j *job) add(ctx context.Context, next *remote.List, objects ...remote.Object) error {
	for _, o := range objects {
		if err := next.Add(o, j.s.Fanout, func(page remote.Object, data []byte) error { return j.put(ctx, page, data) }); err != nil {
			return err
		}
	}
	return nil
}

// build reads batches from an offset on, below limit, and makes an object of them. They have at
// most so many bytes, unless there is only one. It uses the memory of buf.
func (j *job) build(buf []byte, from, limit, most int64) (o remote.Object, data []byte, err error) {
	err = j.t.Local(func(l *segment.Log) error {
		if from < l.State().Start {
			return fmt.Errorf("the offsets from %d on are neither listed nor on this node: if that stays, trim the partition up to %d", from, l.State().Start)
		}
		about := segment.Uploads{Log: l}
		if size := min(about.BytesFrom(from), most); int64(cap(buf)) < size {
			buf = make([]byte, 0, size+size/64) // with room for the index
		}
		batches, at := buf[:0], from
		for at < limit && int64(len(batches)) < most {
			b, next, err := l.Read(segment.Request{Offset: at, Limit: limit, MaxBytes: int(most) - len(batches), Exact: len(batches) > 0, Buf: batches[len(batches):]})
			if err != nil {
				return err
			}
			if next == at {
				break
			}
			batches, at = append(batches, b...), min(next, limit)
		}
		aborted, err := l.Aborted(from, at)
		if err == nil {
			o, data, err = remote.Finish(batches, from, at, aborted, j.s.ChunkBytes, about.WrongTimes(from, at))
		}
		return err
	})
	if o.Aged = o.Newest; o.Aged < 0 {
		o.Aged = j.s.Clock.Now().UnixMilli()
	}
	return o, data, err
}
