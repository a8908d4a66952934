package tier

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// pinRequest is a backup's request that the partition takes a step. See Request for its fields.
type pinRequest struct {
	backup  string
	attempt int64
	step    Step
	hold    int64
	cut     Cut
	commits []int64

	// Only the job's rounds use the next two fields.
	end  int64          // the list must reach this offset; -1 until a round has set it
	kept *partition.Cut // the cut that the partition keeps, for StepPin

	// Service.mu guards the next two fields.
	askedAt time.Time
	status  PinStatus
}

// pinning is what a job keeps from one pinRequest to the next.
type pinning struct {
	checkedFor string // the backup for which the job has last looked for missing objects
	pinWrites  int
	commits    txn.Commits // as of commitsEnd; see readCommits
	commitsEnd int64
	tailEnd    int64 // where the records of the last pinned cut end
}

// pinRequestTicks is the number of ticks after which a request expires, unless it is repeated.
const pinRequestTicks = 60

// requestPins passes a request to each requested partition that this node leads, and returns the partitions' progress.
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
	budget := cutBytes
	for i, status := range all {
		if status.Cut != nil {
			all[i].Cut = new(status.Cut.within(&budget))
		}
	}
	return all
}

// requestPin begins or renews a request. The caller holds Service.mu.
func (j *job) requestPin(req *Request) PinStatus {
	if j.pin == nil || j.pin.attempt != req.Attempt || j.pin.step < req.Step {
		j.pin = &pinRequest{
			backup: req.Backup, attempt: req.Attempt, step: req.Step,
			hold: req.Hold, cut: req.Cuts[j.p.Group()], commits: req.Commits, end: -1,
		}
	}
	j.pin.askedAt = j.s.Clock.Now()

	status := j.pin.status
	status.Group = j.p.Group()
	if !status.final() {
		j.wake()
	}
	if err := cmp.Or(j.s.BucketState().Err, j.loss, j.failure); err != nil {
		status.Obstacle = err.Error()
	} else if status.Obstacle == "" {
		status.Steps = j.steps.Load()
	}
	return status
}

// pendingPin returns the request for which the round must bring the list to pinRequest.end, or nil.
// It answers the requests that need no list.
func (j *job) pendingPin(ctx context.Context) (*pinRequest, error) {
	pin := j.openPinRequest()
	if pin == nil {
		return nil, nil
	}
	var needsList bool
	var err error
	switch pin.step {
	case StepOwnEnd:
		needsList, err = j.chooseOwnEnd(ctx, pin)
	case StepUpload:
		needsList, err = j.beginUpload(pin)
	case StepConfirm:
		err = j.confirmCut(ctx, pin)
	case StepPin:
		needsList, err = j.keepCut(pin)
	}
	if !needsList {
		return nil, err
	}
	if j.checkedFor != pin.backup {
		j.checkedFor = pin.backup
		j.suspect.Store(true) // A backup must not refer to missing objects.
	}
	return pin, nil
}

// openPinRequest returns the last request, or nil if that is fulfilled or has expired.
func (j *job) openPinRequest() *pinRequest {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	if j.pin == nil || j.pin.status.final() || j.s.Clock.Now().Sub(j.pin.askedAt) >= pinRequestTicks*j.s.Tick {
		return nil
	}
	return j.pin
}

// answer stores the status that the controller gets when it repeats the request.
func (j *job) answer(pin *pinRequest, status PinStatus) {
	j.s.mu.Lock()
	defer j.s.mu.Unlock()
	pin.status = status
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

// finishPin completes a request once the list reaches pin.end and no listed object is lost.
func (j *job) finishPin(ctx context.Context, pin *pinRequest) error {
	switch {
	case j.t.List().End < pin.end || j.lostTo > 0:
		j.answer(pin, PinStatus{Obstacle: j.blockingTransaction(pin.end)})
		return nil
	case pin.step == StepUpload:
		j.answer(pin, PinStatus{Uploaded: true})
		return nil
	case pin.step == StepPin:
		return j.pinCut(ctx, pin)
	}
	return j.writePin(ctx, pin, j.t.Saved())
}

// writePin writes a list for a backup. The pin counts only if this replica still leads afterwards, because then each
// sweep that is based on a later list finds it.
func (j *job) writePin(ctx context.Context, pin *pinRequest, saved objformat.Saved) error {
	j.pinWrites++ // Each write has its own name, so that a delayed write can't overwrite another pin.
	done := saved.Pin(fmt.Sprintf("%s-%d", objformat.PinName(pin.backup, j.savedVersion), j.pinWrites))
	if err := objformat.Put(ctx, j.s.store, j.t.Folder().Key(done.Name), saved); err != nil {
		return err
	}
	if err := j.confirmLeadership(ctx); err != nil {
		return err
	}
	if err := j.saveChangedShares(ctx, saved.Shares); err != nil { // Recoveries read the list, and not the pin.
		return err
	}
	j.answer(pin, PinStatus{Pin: &done})
	return nil
}
