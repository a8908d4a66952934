package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
)

// settle completes the recoveries of the partitions whose chosen replicas have become leaders. If another recovery must
// wait, the error says why.
func (r *round) settle(ctx context.Context) error {
	refs := r.partitionsToSettle()
	replies, waits := r.callLeaders(ctx, request{Task: taskLead}, refs)
	steps, ends := lastSteps(refs, replies)
	if len(steps) == 0 {
		return waits
	}
	var open []txn.Open
	for _, got := range replies {
		open = append(open, got.Open...)
	}
	if err := r.endTransactions(ctx, open); err != nil {
		return err
	}
	if _, err := r.callLeaders(ctx, request{Task: taskLower, Ends: ends}, r.where(ofTopic(group.Topic))); err != nil {
		return err
	}
	if err := r.finish(ctx, steps); err != nil {
		return err
	}
	return waits
}

// partitionsToSettle returns the partitions whose open transactions must be decided.
func (r *round) partitionsToSettle() []metadata.PartitionRef {
	refs := append(r.where(inStage(metadata.Settling)), r.where(inStage(metadata.Restoring))...)
	if !slices.ContainsFunc(refs, ofTopic(txn.Topic)) {
		return refs
	}
	// A recovered coordinator may have forgotten transactions in any partition. A partition that has
	// no majority now is recovered later, or its leader finds that the transaction hangs.
	return r.where(func(ref metadata.PartitionRef) bool {
		p := ref.Partition
		return p.Recovery.Pending() || r.leader(p.Group) >= 0 || r.reachesMajority(p)
	})
}

// lastSteps decides which recoveries may end, given the replies to taskLead. It returns their last
// steps, and the ends of their logs.
func lastSteps(refs []metadata.PartitionRef, replies []reply) (steps []controller.RecoveryStep, ends []group.End) {
	someWait := slices.ContainsFunc(replies, func(got reply) bool { return got.Error != "" })
	for i, ref := range refs {
		if replies[i].Error != "" || !ref.Partition.Recovery.Unsettled() {
			continue
		}
		// Transaction outcomes depend on whether a coordinator is outdated, so its recovery ends last.
		if someWait && ref.Topic.Name == txn.Topic {
			continue
		}
		step := stepOf(ref.Partition)
		step.To.Stage = metadata.Recovered
		step.To.End = replies[i].End
		steps = append(steps, step)

		end := group.End{Topic: ref.Topic.Name, Partition: ref.Partition.Index, Offset: step.To.End, Skipped: skippedBy(ref)}
		ends = append(ends, end)
	}
	return steps, ends
}

// skippedBy returns how many offsets a partition's unsettled recovery leaves unused at the end of its log.
func skippedBy(ref metadata.PartitionRef) int64 {
	if ref.Partition.Recovery.Stage != metadata.Restoring {
		return 0
	}
	return ref.Topic.Origin.Skipped(ref.Partition.Index)
}

// endTransactions has all transaction coordinators decide the outcomes of the open transactions, and writes the
// markers.
func (r *round) endTransactions(ctx context.Context, open []txn.Open) error {
	began := r.cfg.Clock.Now()
	decisions, err := r.callLeaders(ctx, request{Task: taskDecide, Open: open, timeout: r.decideTimeout}, r.where(ofTopic(txn.Topic)))
	r.decideTimeout = nextDecideTimeout(r.decideTimeout, r.cfg.Clock.Now().Sub(began), err)
	if err != nil {
		return err
	}
	endings, torn := decideEndings(r.img, open, decisions)
	for _, o := range torn {
		r.cfg.Logger.Warn("aborting an open transaction: no coordinator knows its outcome, so it is possibly torn",
			"topic", o.Partition.Topic, "partition", o.Partition.Index, "producer", o.Producer, "start", o.First)
	}
	refs := r.where(func(ref metadata.PartitionRef) bool { return endings[ref.Partition.Group] != nil })
	// The counts are committed first, because a later round would not find these transactions any more.
	if err := r.commit(ctx, countTorn(refs, torn)); err != nil {
		return err
	}
	_, err = r.callLeaders(ctx, request{Task: taskEnd, Endings: endings}, refs)
	return err
}

// maxDecideTimeout bounds nextDecideTimeout.
const maxDecideTimeout = 30 * time.Minute

// nextDecideTimeout returns the timeout for the next taskDecide, given the last one's timeout, duration and error. The
// coordinators may have to read the records of millions of idle transactional ids, so the timeout grows until it suffices.
func nextDecideTimeout(timeout, took time.Duration, err error) time.Duration {
	if err == nil {
		return min(2*took, maxDecideTimeout)
	}
	return min(max(timeout, 2*took), maxDecideTimeout)
}

// decideEndings turns the coordinators' decisions on open transactions into markers, by Raft group. If the coordinators
// disagree, the highest txn.RecoveryAction wins. torn are the transactions that are aborted because no coordinator
// knows them.
func decideEndings(
	img *metadata.Image, open []txn.Open, decisions []reply,
) (endings map[uint64][]partition.Ending, torn []txn.Open) {
	endings = map[uint64][]partition.Ending{}
	for i, o := range open {
		decision := txn.Torn
		for _, got := range decisions {
			decision = max(decision, got.Actions[i])
		}
		if decision == txn.Leave {
			continue
		}
		if decision == txn.Torn {
			torn = append(torn, o)
		}
		id := img.Topics.At(o.Partition.Topic).Partitions[o.Partition.Index].Group
		endings[id] = append(endings[id], partition.Ending{
			ProducerID: o.Producer,
			Epoch:      o.Epoch,
			Commit:     decision == txn.Commit,
			Before:     o.First + 1,
		})
	}
	return endings, torn
}

// countTorn returns the steps that raise the number of torn transactions in pending recoveries.
func countTorn(refs []metadata.PartitionRef, torn []txn.Open) []controller.RecoveryStep {
	counts := map[txn.Partition]int32{}
	for _, o := range torn {
		counts[txn.Partition{Topic: o.Partition.Topic, Index: o.Partition.Index}]++
	}
	var steps []controller.RecoveryStep
	for _, ref := range refs {
		step := stepOf(ref.Partition)
		count := counts[txn.Partition{Topic: ref.Topic.Name, Index: ref.Partition.Index}]
		if step.To.Pending() && count > step.To.Torn {
			step.To.Torn = count
			steps = append(steps, step)
		}
	}
	return steps
}

// finish commits the last steps of recoveries. If the registry's topic is among the recovered, new schema ids start far
// above the surviving ids.
func (r *round) finish(ctx context.Context, steps []controller.RecoveryStep) error {
	for i, step := range steps {
		steps[i].To.At = r.cfg.Clock.Now().UnixMilli()
		ref := r.img.Groups.At(step.Group)
		if !ref.Topic.OfRegistry() {
			continue
		}
		replies, err := r.callLeaders(ctx, request{Task: taskHighest}, []metadata.PartitionRef{ref})
		if err != nil {
			return err
		}
		steps[i].SchemaFloor = controller.SchemaFloorAbove(max(replies[0].Highest, r.img.SchemaFloor))
	}
	if err := r.commit(ctx, steps); err != nil {
		return err
	}
	r.logEnds(steps)
	return nil
}

// logEnds logs where the recovered partitions end, in one line for each topic.
func (r *round) logEnds(steps []controller.RecoveryStep) {
	ends := map[string][]string{}
	for _, step := range steps {
		ref := r.img.Groups.At(step.Group)
		end := step.To.End - skippedBy(ref)
		ends[ref.Topic.Name] = append(ends[ref.Topic.Name], fmt.Sprint(ref.Partition.Index, ":", end))
	}
	for _, topic := range slices.Sorted(maps.Keys(ends)) {
		r.cfg.Logger.Warn("partitions are recovered: records from their ends on may be lost",
			"topic", topic, "ends", strings.Join(ends[topic], " "))
	}
}
