package tier

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/remote"
)

// pinning is a backup's request for a list of the partition.
type pinning struct {
	backup  string
	attempt int64
	end     int64 // the list must reach it; -1 until a turn has set it

	// Service.mu guards these.
	asked time.Time
	done  *remote.Pin
	waits string
}

// pinLife is for how many ticks a request counts that is not repeated.
const pinLife = 60

// askPins has the partitions of a question pinned that are led here, and says how far they are.
func (s *Service) askPins(q *Question) (all []Pinned) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range q.Groups {
		p, open := s.Partitions.Group(group)
		topic := s.Image().Groups.At(group).Topic
		if !open || topic == nil {
			continue
		}
		j := s.jobOf(p, topic)
		if j == nil {
			continue
		}
		if j.pin == nil || j.pin.attempt != q.Attempt {
			j.pin = &pinning{backup: q.Backup, attempt: q.Attempt, end: -1}
			j.wake()
		}
		j.pin.asked = s.Clock.Now()
		got := Pinned{Group: group, Pin: j.pin.done, Waits: j.pin.waits}
		if err := cmp.Or(s.Sight().Err, j.loss, j.failure); err != nil {
			got.Waits = err.Error()
		} else if got.Waits == "" {
			got.Steps = j.steps.Load()
		}
		all = append(all, got)
	}
	return all
}

// pending returns the request that the job has yet to fulfil, or nil. Its end covers all records
// that were acknowledged before it came, and of a mirror the stable ones.
func (j *job) pending(ctx context.Context) (*pinning, error) {
	j.s.mu.Lock()
	pin := j.pin
	open := pin != nil && pin.done == nil && j.s.Clock.Now().Sub(pin.asked) < pinLife*j.s.Tick
	j.s.mu.Unlock()
	if !open {
		return nil, nil
	}
	if pin.end < 0 {
		if err := j.confirm(ctx); err != nil {
			return nil, err
		}
		pin.end = j.p.HighWatermark()
		if j.p.Mirror().Position().Active { // Its transactions stay open for as long as its link stands still.
			pin.end = j.p.LastStable()
		}
		j.suspect.Store(true) // A backup must not inherit a loss.
	}
	if pin.end == 0 && j.t.Saved().Shares == nil {
		j.answer(pin, &remote.Pin{Term: j.term}, "")
		return nil, nil
	}
	return pin, nil
}

func (j *job) answer(pin *pinning, done *remote.Pin, waits string) {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	pin.done, pin.waits = done, waits
}

// confirm returns nil if no other leader has begun before the call.
func (j *job) confirm(ctx context.Context) error {
	if err := j.bounded(ctx, j.p.Confirm); err != nil || j.t.Term() == j.term {
		return err
	}
	return multiraft.ErrNotLeader
}

// finishPin writes the list for a backup, once it is long enough. The pin counts only if this
// replica still leads afterwards. Then each sweep by a later list finds it.
func (j *job) finishPin(ctx context.Context, pin *pinning) error {
	saved := j.t.Saved()
	if saved.List.End < pin.end || j.lostTo > 0 {
		waits := ""
		if open := j.p.OpenTransactions(); len(open) > 0 && open[0].TransactionStart < pin.end {
			waits = fmt.Sprintf("the transaction of producer %d is open since offset %d (chronik txn list)", open[0].ID, open[0].TransactionStart)
		}
		j.answer(pin, nil, waits)
		return nil
	}
	done := saved.Pin(remote.PinName(pin.backup, saved.List.Version))
	if err := cmp.Or(remote.Put(ctx, j.s.store, j.t.Folder().Key(done.Name), saved), j.confirm(ctx)); err != nil {
		return err
	}
	j.answer(pin, &done, "")
	return nil
}
