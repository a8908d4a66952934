package clients

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// poller reads many partitions with each fetch, as clients do: all that one node leads, with a
// minimum number of bytes, small limits, and often a topic that was deleted. It checks two things.
// A fetch must not return early with less than the minimum, because its client would ask again at
// once, in a loop. And it must not wait if there are records that only a limit held back.
type poller struct {
	*Client
	conn  *Conn
	parts []*polled
	// gone is true if a deleted topic is fetched, too.
	gone bool
}

// polled is a partition that is fetched.
type polled struct {
	part *checks.Partition
	at   int64
	hw   int64 // high watermark, as the leader said on this connection, -1: not yet
}

// deletedTopic is the name of a topic that does not exist.
const deletedTopic = "deleted"

func (w *Load) newPoller() {
	p := &poller{}
	p.Client = w.NewClient(func(*Client) { p.run() })
}

func (p *poller) run() {
	at := map[*checks.Partition]int64{}
	for {
		for _, x := range p.parts {
			at[x.part] = x.at
		}
		if p.connect(at); p.conn == nil {
			p.Sleep(p.Between(10*ms, 100*ms))
			continue
		}
		for p.conn != nil && !p.conn.broken {
			if !p.poll() && p.conn != nil {
				p.conn.Close()
				p.conn = nil
				break
			}
			p.Sleep(p.Between(ms, p.w.Workload.Pace))
		}
	}
}

// connect connects to a leader, for all partitions that it leads.
func (p *poller) connect(at map[*checks.Partition]int64) {
	p.conn, p.parts, p.gone = nil, nil, p.Rand.IntN(3) > 0
	node := int32(0)
	for _, i := range p.Rand.Perm(len(p.w.Model.Partitions)) {
		part := p.w.Model.Partitions[i]
		if !p.w.Created[part.TopicIndex] || part.Compacted != nil {
			continue
		}
		leader := p.findLeader(part)
		if node == 0 {
			node = leader
		}
		if leader > 0 && leader == node {
			p.parts = append(p.parts, &polled{part: part, at: at[part], hw: -1})
		}
	}
	if node > 0 {
		p.conn = p.Client.Dial(node)
	}
}

// poll fetches once. It returns false if the node does not serve all of the partitions any more.
func (p *poller) poll() bool {
	w, k := p.w, p.conn
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(12)
	wait := p.Between(300*ms, 600*ms)
	req.MaxWaitMillis, req.SessionEpoch = int32(wait/ms), -1
	wait = time.Duration(req.MaxWaitMillis) * ms
	req.MinBytes, req.MaxBytes = engine.Pick[int32](p.Rand, 1, 1, 500, 4<<10), engine.Pick[int32](p.Rand, 0, 2<<10, 1<<20)
	limit := engine.Pick[int32](p.Rand, 0, 1, 300, 1<<10, 1<<20)
	p.Rand.Shuffle(len(p.parts), func(i, j int) { p.parts[i], p.parts[j] = p.parts[j], p.parts[i] })
	for _, x := range p.parts {
		fetchPart(req, x.part.Topic, x.part.Index, x.at, limit)
	}
	if p.gone {
		fetchPart(req, deletedTopic, 0, 7, limit)
	}
	least := min(req.MinBytes, req.MaxBytes)
	began, calm, delays, held := w.Clock.Now(), !k.p.Paused && k.p.Slow == 0, k.p.Delays, k.muted.held
	led := p.leadsAll(k.p)
	var took time.Duration
	resp, err := k.Ask(req, func(kmsg.Response) { took = w.Clock.Now().Sub(began) })
	if err != nil {
		p.conn = nil
		return true
	}
	n, left, owed, ok := p.checkFetched(resp.(*kmsg.FetchResponse), k.p.Node)
	if !ok {
		return false
	}
	w.Counts["fetches of many partitions"]++
	calm = calm && k.p.Delays == delays && !k.p.Dead && k.muted.held == held && resp.(*kmsg.FetchResponse).ThrottleMillis == 0
	early := took < wait
	if w.Counts[engine.FaultPrefix+"clock drift"] > 0 {
		early = took < wait*7/10 // the node's clock may be fast
	}
	late := wait
	if w.Workload.Closed > 0 {
		late += w.Workload.Closed / 3 // the node may first have to find out whether permissions have changed
	}

	// A fetch waits for no more bytes than are left of its quota.
	tooFew := n < int(least) && (n == 0 || !w.Quotas.ApplyToAll())
	switch {
	case !left && tooFew && early && calm:
		w.Fail("node %d answers a fetch after %v of %v with %d bytes of at least %d, and there are no more records: "+
			"a client would ask again at once, in a loop", k.p.Node.ID, took, wait, n, least)
	case owed && took >= late && calm && led:
		w.Fail("node %d waits %v with %d bytes of at least %d, although there were more records", k.p.Node.ID, took, n, least)
	}
	return true
}

// leadsAll reports whether a node leads all polled partitions. A former leader asks its successor before it responds,
// which takes the fetch's whole wait if that call is lost.
func (p *poller) leadsAll(node *engine.Process) bool {
	if node.Dead || node.Core == nil {
		return false
	}

	led := 0
	for _, replica := range node.Core.RaftGroups().Replicas() {
		if replica.IsLeader() && p.polledPart(replica.Topic(), replica.Partition()) != nil {
			led++
		}
	}
	return led >= len(p.parts)
}

func fetchPart(req *kmsg.FetchRequest, topic string, index int32, at int64, limit int32) {
	n := len(req.Topics)
	if n == 0 || req.Topics[n-1].Topic != topic {
		t := kmsg.NewFetchRequestTopic()
		t.Topic = topic
		req.Topics = append(req.Topics, t)
		n++
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = index, at, limit
	req.Topics[n-1].Partitions = append(req.Topics[n-1].Partitions, p)
}

// checkFetched checks the fetched records. left is true if there are more records, and owed if some
// of them existed before the fetch. ok is false if a partition has an error.
func (p *poller) checkFetched(r *kmsg.FetchResponse, from *engine.Node) (n int, left, owed, ok bool) {
	w := p.w
	ok = true
	for i := range r.Topics {
		for j := range r.Topics[i].Partitions {
			rp := &r.Topics[i].Partitions[j]
			x := p.polledPart(r.Topics[i].Topic, rp.Partition)
			switch {
			case x == nil && rp.ErrorCode == 3:
			case x == nil || rp.ErrorCode != 0:
				ok = false
				if x != nil && rp.ErrorCode == 1 {
					x.at = max(x.part.RequestedStart, x.at) // records were deleted
				}
			case from.FlippedBits > 0 && !checksumsValid(rp.RecordBatches):
				return 0, false, false, false
			default:
				end := x.at
				if len(rp.RecordBatches) > 0 {
					var right bool
					if end, right = w.Model.CheckRecords(x.part, x.at, rp.RecordBatches, "a poller"); !right {
						return 0, false, false, false
					}
					x.part.ReadEnd = max(x.part.ReadEnd, end)
					n += len(rp.RecordBatches)
				}
				local := w.Workload.Tiered[x.part.Topic] == nil // Object storage may be slower than the fetch's wait.
				left, owed = left || end < rp.HighWatermark, owed || end < x.hw && local
				x.at, x.hw = end, rp.HighWatermark
			}
		}
	}
	return n, left, owed, ok
}

func (p *poller) polledPart(topic string, index int32) *polled {
	for _, x := range p.parts {
		if x.part.Topic == topic && x.part.Index == index {
			return x
		}
	}
	return nil
}
