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

// This file has a partition leader's part in a backup. The result is a pin: a copy of the partition's object list,
// which names the objects that hold its records. Garbage collection keeps the objects that a pin names.
//
// The controller takes all partitions through these steps:
//
//  1. StepUpload: the leader uploads its stable records, so that little is left for the last step.
//  2. StepHold and StepRelease: all nodes briefly pause writes. This pause is the hold (hold.go). During it each leader
//     notes its offsets, open transactions and share groups. That note is the cut (cut.go).
//  3. StepConfirm: the leader has a quorum confirm its term, and reports the cut.
//  4. StepPin: the leader uploads the records up to the cut, and writes the pin.
//
// Steps 1, 3 and 4 need I/O, so the controller polls. requestPins only leaves a pinRequest with the partition's job, and
// returns its status so far. The work is done in the job's rounds, each of which is one bounded run on a background
// worker (job.round). A round calls pendingPin to learn how far to upload, uploads, and calls finishPin.

// pinRequest is a backup's request that the partition takes one step.
type pinRequest struct {
	// These are copied from the Request, and never change.
	backup  string // the backup's id
	attempt int64
	step    Step
	holdID  int64   // for StepConfirm: the write pause in which the cut must have been made
	cut     Cut     // for StepPin: the cut that this leader or an earlier one has reported
	commits []int64 // for StepPin: the producers whose commits were decided, but not completed, at the cut

	// Only the job's rounds use the next two fields.
	uploadTo int64          // the object list must reach this offset; offsetNotChosen until a round has set it
	keptCut  *partition.Cut // for StepPin: the cut that the partition protects from retention and compaction

	// Service.mu guards the next two fields.
	askedAt time.Time // when the controller last polled
	status  PinStatus // what its next poll gets
}

// offsetNotChosen is the first value of pinRequest.uploadTo.
const offsetNotChosen = -1

// pinning is what a job keeps from one pinRequest to the next.
type pinning struct {
	checkedFor string      // the backup for which the job has last looked for missing objects
	pinWrites  int         // the number of attempts to write a pin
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

	var statuses []PinStatus
	for _, group := range req.Groups {
		p, open := s.Partitions.Group(group)
		topic := s.Image().Groups.At(group).Topic
		if !open || topic == nil {
			continue
		}
		j := s.jobOf(p, topic)
		if j != nil {
			statuses = append(statuses, j.requestPin(req))
		}
	}

	// The cuts share one size limit. Each is copied, because the job keeps the original.
	budget := cutBytes
	for i, status := range statuses {
		if status.Cut != nil {
			statuses[i].Cut = new(status.Cut.within(&budget))
		}
	}
	return statuses
}

// requestPin begins or renews a request. The caller holds Service.mu.
func (j *job) requestPin(req *Request) PinStatus {
	// A delayed request for an earlier step counts as a repetition, so that it can't undo a later step.
	repeated := j.pin != nil && j.pin.attempt == req.Attempt && req.Step <= j.pin.step
	if !repeated {
		j.pin = &pinRequest{
			backup:   req.Backup,
			attempt:  req.Attempt,
			step:     req.Step,
			holdID:   req.Hold,
			cut:      req.Cuts[j.partition.Group()],
			commits:  req.Commits,
			uploadTo: offsetNotChosen,
		}
	}
	j.pin.askedAt = j.service.Clock.Now()

	status := j.pin.status
	status.Group = j.partition.Group()
	if !status.final() {
		j.wake()
	}

	if err := cmp.Or(j.service.BucketState().Err, j.loss, j.failure); err != nil {
		status.Obstacle = err.Error()
	} else if status.Obstacle == "" {
		status.Steps = j.steps.Load()
	}
	return status
}

// pendingPin begins a round's work on the open request. It returns the request if the round must extend the object list
// to pinRequest.uploadTo. Otherwise it handles the request itself, if there is one, and returns nil.
func (j *job) pendingPin(ctx context.Context) (*pinRequest, error) {
	pin := j.openPinRequest()
	if pin == nil {
		return nil, nil
	}

	var needsObjectList bool
	var err error
	switch pin.step {
	case StepUpload:
		needsObjectList, err = j.beginUpload(pin)
	case StepConfirm:
		err = j.confirmCut(ctx, pin)
	case StepPin:
		needsObjectList, err = j.keepCut(pin)
	}
	if !needsObjectList {
		return nil, err
	}

	// A backup must not refer to missing objects, so reuploadMissing looks for them once for each backup.
	if j.checkedFor != pin.backup {
		j.checkedFor = pin.backup
		j.suspect.Store(true)
	}
	return pin, nil
}

// openPinRequest returns the last request, or nil if that is fulfilled or has expired.
func (j *job) openPinRequest() *pinRequest {
	j.service.mu.Lock()
	defer j.service.mu.Unlock()

	if j.pin == nil || j.pin.status.final() {
		return nil
	}
	expired := j.service.Clock.Now().Sub(j.pin.askedAt) >= pinRequestTicks*j.service.Tick
	if expired {
		return nil
	}
	return j.pin
}

// answer stores the status that the controller gets when it repeats the request.
func (j *job) answer(pin *pinRequest, status PinStatus) {
	j.service.mu.Lock()
	defer j.service.mu.Unlock()
	pin.status = status
}

// confirmLeadership asks a quorum, and returns nil if no other leader has begun before the call.
func (j *job) confirmLeadership(ctx context.Context) error {
	if err := j.withTimeout(ctx, j.partition.Confirm); err != nil {
		return err
	}
	if !j.leads() {
		return multiraft.ErrNotLeader
	}
	return nil
}

// finishPin completes a request once the object list reaches pin.uploadTo and no listed object is lost.
func (j *job) finishPin(ctx context.Context, pin *pinRequest) error {
	uploaded := j.tier.List().End >= pin.uploadTo
	objectsLost := j.lostTo > 0
	if !uploaded || objectsLost {
		j.answer(pin, PinStatus{Obstacle: j.blockingTransaction(pin.uploadTo)})
		return nil
	}

	if pin.step == StepUpload {
		j.answer(pin, PinStatus{Uploaded: true})
		return nil
	}
	return j.pinCut(ctx, pin)
}

// writePin stores a copy of an object list for a backup. The pin counts only if this replica still leads afterwards,
// because then each garbage collection that is based on a later list finds it.
func (j *job) writePin(ctx context.Context, pin *pinRequest, saved objformat.Saved) error {
	j.pinWrites++ // Each write has its own name, so that a delayed write can't overwrite another pin.
	name := fmt.Sprintf("%s-%d", objformat.PinName(pin.backup, j.savedVersion), j.pinWrites)
	written := saved.Pin(name)
	if err := objformat.Put(ctx, j.service.store, j.tier.Folder().Key(written.Name), saved); err != nil {
		return err
	}

	if err := j.confirmLeadership(ctx); err != nil {
		return err
	}
	if err := j.saveChangedShares(ctx, saved.Shares); err != nil { // Recoveries read the list, and not the pin.
		return err
	}

	j.answer(pin, PinStatus{Pin: &written})
	return nil
}

// blockingTransaction describes the open transaction that keeps the uploads below end, if there is one.
func (j *job) blockingTransaction(end int64) string {
	open := j.partition.OpenTransactions()
	if len(open) == 0 || open[0].TransactionStart >= end {
		return ""
	}
	return fmt.Sprintf("the transaction of producer %d is open since offset %d (chronik txn list)",
		open[0].ID, open[0].TransactionStart)
}
