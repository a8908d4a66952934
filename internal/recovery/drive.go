package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/txn"
)

// round takes the steps that follow from one image.
type round struct {
	*Service
	img *metadata.Image
	all []metadata.PartitionRef
}

func (s *Service) newRound(img *metadata.Image) *round { return &round{s, img, partitionsOf(img)} }

// step takes all pending recoveries as far as it can, and returns what one of them waits for.
func (s *Service) step(ctx context.Context) error {
	return cmp.Or(s.newRound(s.cfg.Metadata.Image()).choose(ctx), s.newRound(s.cfg.Metadata.Image()).settle(ctx))
}

func (r *round) where(match func(metadata.PartitionRef) bool) []metadata.PartitionRef {
	return slices.DeleteFunc(slices.Clone(r.all), func(ref metadata.PartitionRef) bool { return !match(ref) })
}

func at(stage metadata.Stage) func(metadata.PartitionRef) bool {
	return func(ref metadata.PartitionRef) bool { return ref.Partition.Recovery.Stage == stage }
}

func of(topic string) func(metadata.PartitionRef) bool {
	return func(ref metadata.PartitionRef) bool { return ref.Topic.Name == topic }
}

func (r *round) commit(ctx context.Context, steps []controller.RecoveryStep) error {
	ctx, cancel := clock.WithTimeout(ctx, r.cfg.Clock, callTimeout)
	defer cancel()
	return r.cfg.Controller.Recover(ctx, steps)
}

// stepOf returns a step that keeps the first replica of a partition, and changes nothing else.
func stepOf(p *metadata.Partition) controller.RecoveryStep {
	return controller.RecoveryStep{Group: p.Group, To: p.Recovery, Replicas: []uint64{p.Replicas[0].ID}}
}

// logs is what the replicas of a partition have reported.
type logs struct {
	usable         []uint64 // ids of replicas
	best           reply    // its Replica is 0 if no usable replica has entries or records
	node           int32    // of best
	term           uint64   // the highest that is known
	leads, copying bool     // any of them
	lost           []int32  // nodes of the other replicas
	why            error    // the first of these is lost
	unreached      []int32  // those of lost that this node can't reach
	slow           error    // a node that can be reached has not answered
	closed         error    // one of lost may be sound, and only is not open
}

// survey asks all replicas of partitions for their logs.
func (r *round) survey(ctx context.Context, refs []metadata.PartitionRef) []logs {
	var places []place
	for _, ref := range refs {
		for _, x := range ref.Partition.All() {
			places = append(places, place{ref.Partition.Group, x.Node})
		}
	}
	replies := r.ask(ctx, request{Task: taskSurvey, Index: r.img.Index}, places)
	out := make([]logs, len(refs))
	for i, ref := range refs {
		p, l := ref.Partition, &out[i]
		_, epoch := r.cfg.View.Leader(p.Group)
		l.term, l.node = max(p.Recovery.Term, uint64(max(epoch, 0))), r.cfg.Node
		for _, x := range p.All() {
			a := replies[place{p.Group, x.Node}]
			if a.Error != "" || a.Replica != x.ID || p.Lost(x.ID) {
				err := fmt.Errorf("%s on node %d: %s", nameOf(ref), x.Node, cmp.Or(a.Error, "the replica is gone"))
				if l.lost, l.why = append(l.lost, x.Node), cmp.Or(l.why, err); a.unanswered && r.cfg.View.Live(x.Node) {
					l.slow = err
				} else if a.unanswered {
					l.unreached = append(l.unreached, x.Node)
				} else if a.Closed && !p.Lost(x.ID) {
					l.closed = err
				}
				continue
			}
			l.usable, l.term = append(l.usable, x.ID), max(l.term, a.Position.Term, a.Reach.Term)
			l.leads, l.copying = l.leads || a.Leads, l.copying || a.Position.Copying
			if cmp.Or(a.Reach.Compare(l.best.Reach), a.Position.Compare(l.best.Position)) > 0 {
				l.best, l.node = a, x.Node
			}
		}
	}
	return out
}

// choose chooses the logs with which partitions continue. It waits for every survivor, because only
// an operator may give one up.
func (r *round) choose(ctx context.Context) (waits error) {
	refs := r.where(at(metadata.Choosing))
	var steps []controller.RecoveryStep
	for i, l := range r.survey(ctx, refs) {
		step := stepOf(refs[i].Partition)
		switch {
		case l.why != nil:
			waits = fmt.Errorf("%w. To give that replica up, %s", l.why, electAdvice(refs[i]))
			continue
		case l.copying:
			waits = cmp.Or(waits, fmt.Errorf("a replica of %s has yet to give up catching up", nameOf(refs[i])))
			continue
		case l.best.Replica == 0: // the survivors are new, and have received nothing
			step.To.Number, step.Replicas, step.Node = step.To.Number+1, nil, l.node
		default:
			step.To.Stage, step.To.Term, step.Replicas = metadata.Settling, l.term+metadata.RecoveryGap, []uint64{l.best.Replica}
		}
		steps = append(steps, step)
	}
	return cmp.Or(r.commit(ctx, steps), waits)
}

// askLeaders returns a reply for each partition, and the first error among them.
func (r *round) askLeaders(ctx context.Context, req request, refs []metadata.PartitionRef) (out []reply, err error) {
	places := make([]place, len(refs))
	for i, ref := range refs {
		p := ref.Partition
		switch places[i] = (place{p.Group, r.leader(p.Group)}); p.Recovery.Stage {
		case metadata.Choosing:
			places[i].node = -1
		case metadata.Settling:
			places[i].node = p.Replicas[0].Node
		}
	}
	req.Index = r.img.Index
	replies := r.ask(ctx, req, places)
	for i, at := range places {
		if out = append(out, replies[at]); err != nil || out[i].Error == "" {
			continue
		}
		if err = fmt.Errorf("%s on node %d: %s", nameOf(refs[i]), at.node, out[i].Error); !r.cfg.View.Live(at.node) {
			err = fmt.Errorf("%s has no leader. If its nodes are lost, %s", nameOf(refs[i]), electAdvice(refs[i]))
		}
	}
	return out, err
}

// settle ends the recoveries of the partitions whose chosen replicas lead.
func (r *round) settle(ctx context.Context) error {
	refs := append(r.where(at(metadata.Settling)), r.where(at(metadata.Restoring))...)
	coordinators := slices.ContainsFunc(refs, of(txn.Topic))
	if coordinators {
		// They may have forgotten transactions in any partition. If one has no majority now, it is
		// recovered later, or its leader finds that the transaction hangs.
		refs = r.where(func(ref metadata.PartitionRef) bool {
			return ref.Partition.Recovery.Pending() || r.reachesMajority(ref.Partition)
		})
	}
	replies, waits := r.askLeaders(ctx, request{Task: taskLead}, refs)
	var open []txn.Open
	var ends []group.End
	var steps []controller.RecoveryStep
	for i, ref := range refs {
		open = append(open, replies[i].Open...)
		// Verdicts depend on whether a coordinator is outdated, so its recovery ends last.
		if replies[i].Error == "" && ref.Partition.Recovery.Unsettled() && (waits == nil || ref.Topic.Name != txn.Topic) {
			step := stepOf(ref.Partition)
			step.To.Stage, step.To.End = metadata.Recovered, replies[i].End
			steps, ends = append(steps, step), append(ends, group.End{Topic: ref.Topic.Name, Partition: ref.Partition.Index, Offset: step.To.End})
		}
	}
	if len(steps) == 0 {
		return waits
	}
	if err := r.endTransactions(ctx, open); err != nil {
		return err
	}
	if _, err := r.askLeaders(ctx, request{Task: taskLower, Ends: ends}, r.where(of(group.Topic))); err != nil {
		return err
	}
	return cmp.Or(r.finish(ctx, steps), waits)
}

// reachesMajority reports whether a partition has a leader, or most of its nodes can be reached.
func (r *round) reachesMajority(p *metadata.Partition) bool {
	return r.leader(p.Group) >= 0 || 2*r.reachable(p) > len(p.All())
}

func (r *round) reachable(p *metadata.Partition) (n int) {
	for _, x := range p.All() {
		if r.cfg.View.Live(x.Node) && !p.Lost(x.ID) {
			n++
		}
	}
	return n
}

// endTransactions settles all coordinators, and carries out their verdicts.
func (r *round) endTransactions(ctx context.Context, open []txn.Open) error {
	judged, err := r.askLeaders(ctx, request{Task: taskJudge, Open: open}, r.where(of(txn.Topic)))
	if err != nil {
		return err
	}
	endings, torn := map[uint64][]partition.Ending{}, map[uint64]int32{}
	for i, o := range open {
		verdict := txn.Torn
		for _, a := range judged {
			verdict = max(verdict, a.Verdicts[i])
		}
		if verdict == txn.Leave {
			continue
		}
		id := r.img.Topics.At(o.Partition.Topic).Partitions[o.Partition.Index].Group
		endings[id] = append(endings[id], partition.Ending{ProducerID: o.Producer, Epoch: o.Epoch, Commit: verdict == txn.Commit, Before: o.First + 1})
		if verdict == txn.Torn {
			torn[id]++
			r.cfg.Logger.Warn("aborting an open transaction: no decision has its number, so it is possibly torn",
				"topic", o.Partition.Topic, "partition", o.Partition.Index, "producer", o.Producer, "start", o.First)
		}
	}
	refs := r.where(func(ref metadata.PartitionRef) bool { return endings[ref.Partition.Group] != nil })
	var counts []controller.RecoveryStep // a later round would not find these transactions any more
	for _, ref := range refs {
		if step := stepOf(ref.Partition); step.To.Pending() && torn[step.Group] > step.To.Torn {
			step.To.Torn = torn[step.Group]
			counts = append(counts, step)
		}
	}
	if err := r.commit(ctx, counts); err != nil {
		return err
	}
	_, err = r.askLeaders(ctx, request{Task: taskEnd, Endings: endings}, refs)
	return err
}

// finish commits the last steps of recoveries, and logs their ends.
func (r *round) finish(ctx context.Context, steps []controller.RecoveryStep) error {
	ends := map[string][]string{}
	for i, step := range steps {
		ref := r.img.Groups.At(step.Group)
		ends[ref.Topic.Name] = append(ends[ref.Topic.Name], fmt.Sprint(ref.Partition.Index, ":", step.To.End))
		if ref.Topic.OfRegistry() {
			a, err := r.askLeaders(ctx, request{Task: taskHighest}, []metadata.PartitionRef{ref})
			if err != nil {
				return err
			}
			steps[i].SchemaFloor = controller.SchemaFloorAbove(max(a[0].Highest, r.img.SchemaFloor))
		}
	}
	if err := r.commit(ctx, steps); err != nil {
		return err
	}
	for _, topic := range slices.Sorted(maps.Keys(ends)) {
		r.cfg.Logger.Warn("partitions are recovered: records from their ends on may be lost", "topic", topic, "ends", strings.Join(ends[topic], " "))
	}
	return nil
}
