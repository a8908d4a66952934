package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord/group/timelag"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

const (
	// lagStep is the time between two samples of the lag.
	lagStep = 10 * time.Second
	// After each sample, a leader gets at most maxProbes probes. It runs them one by one, and begins none after probeTime.
	maxProbes = 1000
	probeTime = time.Second
)

// recordQuery asks a partition's leader for partition.NextRecord.
type recordQuery struct {
	RaftGroup uint64 `json:"raft_group"`
	From      int64  `json:"from"`
}

// nextRecord is the response to a recordQuery. Offset is -1 if the search has failed.
type nextRecord struct {
	Offset int64 `json:"offset"`
	Found  bool  `json:"found,omitempty"`
}

// watchLags samples the lag of the node's groups until the node closes. A time lag needs samples even if nobody scrapes the metrics.
func watchLags(n *Node) {
	select {
	case <-n.Ready():
	case <-n.ctx.Done():
		return
	}

	for {
		select {
		case <-time.After(lagStep):
		case <-n.ctx.Done():
			return
		}

		c := n.core.Load()
		c.lags(lagAge)
		c.probeLags(n.ctx, c.env.Clock.Now())
	}
}

// probeLags asks the leaders whether records wait where offsets stand still.
func (c *Core) probeLags(ctx context.Context, now time.Time) {
	tracker := c.coordinator.TimeLags()
	img := c.metadata.Image()

	probes := map[int32][]timelag.Probe{} // by leader
	queries := map[int32][]recordQuery{}
	for _, p := range tracker.Probes(now) {
		t := img.Topics.At(p.Topic)
		if t == nil || int(p.Partition) >= len(t.Partitions) {
			continue
		}

		raftGroup := t.Partitions[p.Partition].Group
		leader, _ := c.view.Leader(raftGroup)
		if leader >= 0 && len(probes[leader]) < maxProbes {
			probes[leader] = append(probes[leader], p)
			queries[leader] = append(queries[leader], recordQuery{raftGroup, p.From})
		}
	}

	ctx, cancel := clock.WithTimeout(ctx, c.env.Clock, probeTime+lagWait)
	defer cancel()

	var calls sync.WaitGroup
	for leader, asked := range probes {
		calls.Go(func() {
			answers, _ := c.nextRecordsEndpoint().Call(ctx, leader, queries[leader]) // Probes without a response stay due.
			for i, a := range answers[:min(len(answers), len(asked))] {
				tracker.Probed(now, asked[i], a.Offset, a.Found)
			}
		})
	}
	calls.Wait()
}

func (c *Core) nextRecordsEndpoint() rpc.Endpoint[[]recordQuery, []nextRecord] {
	return rpc.Endpoint[[]recordQuery, []nextRecord]{
		Method: rpc.MethodNextRecords, Node: c.cfg.ID(), Peers: c.env.Peers, Serve: c.findNextRecords,
	}
}

// findNextRecords responds to as many of the first queries as probeTime allows.
func (c *Core) findNextRecords(ctx context.Context, queries []recordQuery) (answers []nextRecord, _ error) {
	ctx, cancel := clock.WithTimeout(ctx, c.env.Clock, probeTime)
	defer cancel()

	for _, q := range queries {
		if ctx.Err() != nil {
			break
		}
		answers = append(answers, c.findNextRecord(ctx, q))
	}
	return answers, nil
}

// findNextRecord waits for each download from object storage, so that the probes of a call never have several in flight.
func (c *Core) findNextRecord(ctx context.Context, q recordQuery) nextRecord {
	failed := nextRecord{Offset: -1}
	p, ok := c.partitions.Group(q.RaftGroup)
	if !ok {
		return failed
	}

	for {
		next, found, err := p.NextRecord(q.From)
		if err == nil {
			return nextRecord{next, found}
		}
		download, pending := errors.AsType[*objformat.Pending](err)
		if !pending {
			return failed
		}

		q.From = next
		ended := make(chan struct{}, 1)
		download.Notify(ended)
		select {
		case <-ended:
		case <-ctx.Done():
			return failed
		}
	}
}
