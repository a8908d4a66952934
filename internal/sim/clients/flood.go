package clients

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// A busy run has no faults but slow disks and transfers of leadership, and its producers are faster
// than the disks. They behave as librdkafka does by default: without sequence numbers, and with any
// number of requests under way. Such a producer sends a refused batch again, after all that it has
// sent since. So the cluster must refuse none, and must store them in the order in which they were
// sent.

// floodDepth is the number of batches that such a producer has under way at most.
const floodDepth = 120

func (w *Load) newFlooder(part *checks.Partition) {
	p := &producer{Sender: checks.Sender{Partition: part, ID: -1}, budget: -1}
	p.Client = w.NewClient(func(*Client) { p.flood() })
	w.producers = append(w.producers, p)
}

// flood sends batches in bursts, without waiting for answers.
func (p *producer) flood() {
	w := p.w
	for !w.Created[p.Partition.TopicIndex] {
		p.Sleep(20 * ms)
	}
	next := w.Clock.Now()
	for {
		if p.conn == nil || p.conn.broken {
			p.leader = 0 // A client refreshes its metadata after it has lost its connection.
			p.connect()
			continue
		}
		for len(p.inFlight) > 0 && p.inFlight[0].a.done {
			p.inOrder(p.inFlight[0])
			p.inFlight = p.inFlight[1:]
		}
		if now := w.Clock.Now(); !now.Before(next) {
			for n := p.Rand.IntN(floodDepth); n > 0 && !w.Ending && p.budget != 0 && len(p.queue) < floodDepth; n-- {
				b := w.Model.NewBatch(&p.Sender, p.Rand, int32(1+p.Rand.IntN(4)), 20+p.Rand.IntN(w.Workload.ValueBytes))
				p.queue = append(p.queue, b)
				p.send(b)
				w.Counts["batches of floods"]++
			}
			next = now.Add(p.Between(10*ms, 150*ms))
		}
		p.Wait(max(next.Sub(w.Clock.Now()), 0))
	}
}

// inOrder checks the answer to a batch.
func (p *producer) inOrder(at *attempt) {
	w := p.w
	p.drop(at.b)
	if at.a.err != nil && slices.ContainsFunc(w.Nodes, isUnhealthy) {
		// A slow disk can degrade a node. It then evicts such producers, after it has responded to their earlier requests.
		w.Counts["batches of floods cut off by an eviction"]++
		return
	}
	if at.a.err != nil {
		w.Fail("%s: a cluster that is only busy cut the connection that batch %d was sent on: %v", p.Partition, at.b.ID, at.a.err)
		return
	}
	r := produced(at.a.resp)
	if r.ErrorCode != 0 && strings.HasPrefix(*r.ErrorMessage, multiraft.ErrUnknownOutcome.Error()) {
		// The logs are so short here that a former leader may get a snapshot in place of the
		// entries that would tell the outcome.
		w.Counts["batches of floods hidden by a snapshot"]++
		p.unknownOutcome = true // Later batches may fail until one is written again.
		return
	}
	k := kerr.ErrorForCode(r.ErrorCode)
	if k != nil && (p.unknownOutcome || at.b.Invalid) {
		return
	} else if k != nil {
		w.Fail("%s: a cluster that is only busy refused batch %d: %v (%s)", p.Partition, at.b.ID, k, *r.ErrorMessage)
		return
	}
	if r.BaseOffset < p.stored {
		w.Fail("%s: batch %d is at offset %d, before one that was sent earlier, which ends at %d", p.Partition, at.b.ID, r.BaseOffset, p.stored)
	}
	p.unknownOutcome = false
	p.stored = r.BaseOffset + int64(at.b.Count)
}

func isUnhealthy(n *engine.Node) bool {
	return n.Up() && n.Process.Core != nil && n.Process.Core.Health().Unhealthy()
}
