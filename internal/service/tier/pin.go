package tier

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// pinRequest is a backup's request for a list of the partition.
type pinRequest struct {
	backup  string // the backup's id
	attempt int64
	end     int64 // the list must reach this offset; -1 until a round has set it

	// Service.mu guards these.
	askedAt  time.Time
	done     *objformat.Pin
	obstacle string
}

// pinRequestTicks is after how many ticks a request expires, unless it is repeated.
const pinRequestTicks = 60

// requestPins passes a request on to those of its partitions that are led here, and returns how
// far they have come.
func (s *Service) requestPins(req *Request) []PinStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []PinStatus
	for _, group := range req.Groups {
		p, open := s.Partitions.Group(group)
		topic := s.Image().Groups.At(group).Topic
		if !open || topic == nil {
			continue
		}
		if j := s.jobOf(p, topic); j != nil {
			all = append(all, j.requestPin(req))
		}
	}
	return all
}

// requestPin begins or renews a request for a pin. The caller holds Service.mu.
func (j *job) requestPin(req *Request) PinStatus {
	if j.pin == nil || j.pin.attempt != req.Attempt {
		j.pin = &pinRequest{backup: req.Backup, attempt: req.Attempt, end: -1}
		j.wake()
	}
	j.pin.askedAt = j.s.Clock.Now()

	status := PinStatus{Group: j.p.Group(), Pin: j.pin.done, Obstacle: j.pin.obstacle}
	if err := cmp.Or(j.s.BucketState().Err, j.loss, j.failure); err != nil {
		status.Obstacle = err.Error()
	} else if status.Obstacle == "" {
		status.Steps = j.steps.Load()
	}
	return status
}

// pendingPin returns the request that the job has yet to fulfil, or nil. An empty partition needs
// no list, so it answers at once.
func (j *job) pendingPin(ctx context.Context) (*pinRequest, error) {
	pin := j.openPinRequest()
	if pin == nil {
		return nil, nil
	}
	if pin.end < 0 {
		if err := j.confirmLeadership(ctx); err != nil {
			return nil, err
		}
		pin.end = j.backupEnd()
		j.suspect.Store(true) // A backup must not inherit a loss.
	}
	if pin.end == 0 && j.t.Saved().Shares == nil {
		j.answerPin(pin, &objformat.Pin{Term: j.term}, "")
		return nil, nil
	}
	return pin, nil
}

// openPinRequest returns the last request, or nil if that is fulfilled or has expired.
func (j *job) openPinRequest() *pinRequest {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	if j.pin == nil || j.pin.done != nil || j.s.Clock.Now().Sub(j.pin.askedAt) >= pinRequestTicks*j.s.Tick {
		return nil
	}
	return j.pin
}

// backupEnd returns the offset that a backup must reach to have all acknowledged records. Of a
// mirror it takes only the stable ones, because its transactions stay open while its link stands still.
func (j *job) backupEnd() int64 {
	if j.p.Mirror().Position().Active {
		return j.p.LastStable()
	}
	return j.p.HighWatermark()
}

func (j *job) answerPin(pin *pinRequest, done *objformat.Pin, obstacle string) {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	pin.done = done
	pin.obstacle = obstacle
}

// confirmLeadership asks a quorum, and returns nil if no other leader has begun before the call.
func (j *job) confirmLeadership(ctx context.Context) error {
	if err := j.withTimeout(ctx, j.p.Confirm); err != nil {
		return err
	}
	if !j.leads() {
		return multiraft.ErrNotLeader
	}
	return nil
}

// finishPin writes the list for a backup, once it is long enough and has no loss. The pin counts
// only if this replica still leads afterwards, because then each sweep by a later list finds it.
func (j *job) finishPin(ctx context.Context, pin *pinRequest) error {
	saved := j.t.Saved()
	if saved.List.End < pin.end || j.lostTo > 0 {
		j.answerPin(pin, nil, j.blockingTransaction(pin.end))
		return nil
	}
	done := saved.Pin(objformat.PinName(pin.backup, saved.List.Version))
	if err := objformat.Put(ctx, j.s.store, j.t.Folder().Key(done.Name), saved); err != nil {
		return err
	}
	if err := j.confirmLeadership(ctx); err != nil {
		return err
	}
	j.answerPin(pin, &done, "")
	return nil
}

// blockingTransaction describes the open transaction that keeps the uploads below end, if there is one.
func (j *job) blockingTransaction(end int64) string {
	open := j.p.OpenTransactions()
	if len(open) == 0 || open[0].TransactionStart >= end {
		return ""
	}
	return fmt.Sprintf("the transaction of producer %d is open since offset %d (chronik txn list)",
		open[0].ID, open[0].TransactionStart)
}
