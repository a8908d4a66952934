package partition

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// endedContext is the context of a request that has timed out.
func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// windowIsEmpty reports whether a batch of any size would pass the partition's window at once.
func windowIsEmpty(p *Partition) bool {
	ticket, ok := p.Backlog().Enter(endedContext(), 1<<40, func() time.Duration { return time.Hour })
	ticket.Release(false)
	return ok
}

// bucketHolder keeps batches until the partition releases them.
type bucketHolder struct{}

func (bucketHolder) Hold(uint64, []byte, func()) bool { return true }

func TestEveryProposalReleasesItsBacklog(t *testing.T) {
	write := func(c *cluster, spec batchSpec, req WriteRequest) {
		p := c.leader.p
		req.Records, req.Ticket = makeBatch(c.t, spec), p.Backlog().Reenter(100)
		p.Write(req, nil)
	}
	duringACut := func(c *cluster, propose func(p *Partition)) {
		c.leader.p.Held(7, c.term, c.lastIndex())
		propose(c.leader.p)
	}

	proposals := map[string]func(c *cluster){
		"a batch":                 func(c *cluster) { write(c, batchSpec{records: 1}, WriteRequest{}) },
		"a batch of another term": func(c *cluster) { write(c, batchSpec{records: 1}, WriteRequest{Term: 99}) },
		"a batch and its retry": func(c *cluster) {
			write(c, batchSpec{records: 1, producer: 5}, WriteRequest{})
			write(c, batchSpec{records: 1, producer: 5}, WriteRequest{})
		},
		"a batch and an invalid one": func(c *cluster) {
			write(c, batchSpec{records: 1}, WriteRequest{})
			write(c, batchSpec{records: 1}, WriteRequest{Transaction: &Transaction{}})
		},
		"a batch that goes through the bucket": func(c *cluster) {
			c.leader.p.held.holder = bucketHolder{}
			write(c, batchSpec{records: 1}, WriteRequest{Delay: ThroughBucket})
			if !windowIsEmpty(c.leader.p) {
				c.t.Error("a held batch is in the window")
			}
		},
		"a marker": func(c *cluster) {
			c.leader.p.EndTransaction(AnyTerm, Ending{ProducerID: 5, Number: 1}, func(int64, error) {})
		},
		"a trim during a cut": func(c *cluster) {
			duringACut(c, func(p *Partition) { p.DeleteRecords(1, func(int64, error) {}) })
		},
		"retention during a cut": func(c *cluster) {
			duringACut(c, func(p *Partition) {
				p.tier.submitTrim(&state.CommandProposal{Kind: state.CommandLogStart, Arg: 1})
			})
		},
		"a tier's command that has timed out": func(c *cluster) { _ = c.leader.p.Tier().Trim(endedContext(), 1) },
		"a mirror's entry that has timed out": func(c *cluster) {
			mirror := c.leader.p.Mirror()
			_ = mirror.Change(endedContext(), new(mirror.Position()), MirrorState{}, false)
		},
	}

	ends := map[string]func(c *cluster, nd *node){
		"its commit": func(c *cluster, nd *node) {
			nd.p.ReleaseDelayed()
			c.flow()
			nd.p.tier.EndCut(AnyHold)
			c.flow()
		},
		"a lost leadership": func(c *cluster, _ *node) { c.depose(false) },
		"a lost leadership after its proposal": func(c *cluster, _ *node) {
			c.propose(true)
			c.depose(false)
		},
		"a fence": func(c *cluster, nd *node) {
			c.propose(false)
			c.commit()
			nd.p.role.Fail(errors.New("corrupt"))
			nd.p.LeaderLost(c.term)
			nd.failAll(multiraft.ErrFenced)
		},
		"a close": func(c *cluster, nd *node) {
			c.depose(false)
			nd.stop()
		},
		"a deletion": func(c *cluster, nd *node) {
			if err := nd.m.Delete(testGroup); err != nil {
				c.t.Fatal(err)
			}
		},
	}

	for proposal, propose := range proposals {
		for ending, end := range ends {
			t.Run(proposal+"/"+ending, func(t *testing.T) {
				c := newCluster(t, 1, nil)
				c.elect(0, false)
				c.send(batchSpec{records: 4})
				c.flow()
				nd := c.leader
				p := nd.p

				propose(c)
				if p.backlog.Bytes() <= 0 {
					t.Error("the proposal is not counted")
				}
				end(c, nd)
				if p.backlog.Bytes() != 0 || !windowIsEmpty(p) {
					t.Errorf("%d bytes remain, and the window is empty: %v", p.backlog.Bytes(), windowIsEmpty(p))
				}
			})
		}
	}
}

func TestARejectionNamesTheLimitAndThePartition(t *testing.T) {
	size := int64(len(makeBatch(t, batchSpec{records: 40})))
	for limit, bytes := range map[string]struct{ partition, node int64 }{
		"the partition's limit": {size, 100 * size},
		"the node's budget":     {100 * size, size},
	} {
		c := newCluster(t, 1, func(c *cluster) { c.limits.PartitionBytes, c.limits.NodeBytes = bytes.partition, bytes.node })
		c.elect(0, false)
		c.send(batchSpec{records: 40})
		rejected := c.send(batchSpec{records: 40})
		rejected.want(t, 0, multiraft.ErrOverloaded)

		p := c.leader.p
		for _, want := range []string{limit, "uncommitted and timed-out writes", fmt.Sprintf("%s-%d", p.topic, p.index)} {
			if !strings.Contains(rejected.res.Err.Error(), want) {
				t.Errorf("%q lacks %q", rejected.res.Err, want)
			}
		}
		c.flow()
	}
}

func TestAFullBacklogRejectsOnlyClients(t *testing.T) {
	size := int64(len(makeBatch(t, batchSpec{records: 40})))
	c := newCluster(t, 1, func(c *cluster) { c.limits.PartitionBytes, c.limits.NodeBytes = 2*size, 2*size })
	c.elect(0, false)
	first, second := c.send(batchSpec{records: 40}), c.send(batchSpec{records: 40})
	c.send(batchSpec{records: 40}).want(t, 0, multiraft.ErrOverloaded)

	var own result
	c.leader.p.Write(WriteRequest{Records: makeBatch(t, batchSpec{records: 1}), Origin: FromCoordinator}, own.done)
	markerErr := errors.New("no answer")
	c.leader.p.EndTransaction(AnyTerm, Ending{ProducerID: 5, Number: 1}, func(_ int64, err error) { markerErr = err })
	c.flow()

	first.want(t, 0, nil)
	second.want(t, 40, nil)
	own.want(t, 80, nil)
	if markerErr != nil {
		t.Errorf("the marker: %v", markerErr)
	}
}

// The callback of a failed batch breaks its connection's route. A batch that got through before would overtake it.
func TestABatchStaysInTheWindowUntilItIsAnswered(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	p := c.leader.p

	answers := 0
	for range 2 { // The first batch fails in the queue, and the second at once.
		req := WriteRequest{Records: makeBatch(t, batchSpec{records: 1}), Ticket: p.Backlog().Reenter(100)}
		p.Write(req, func(ProduceResult) {
			answers++
			if windowIsEmpty(p) {
				t.Errorf("batch %d has left the window before its answer", answers)
			}
		})
		c.depose(false)
	}
	if answers != 2 {
		t.Errorf("%d answers", answers)
	}
}
