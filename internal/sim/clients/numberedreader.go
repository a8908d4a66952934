package clients

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/numbered"
)

// numberedReader reads all partitions of a topic. Like Kafka's consumers it checks after a change
// of leaders whether the log still has the records that it has read (KIP-320), and reads from the
// replica that the leader names (KIP-392).
type numberedReader struct {
	*user
	committed bool
	rack      string
	got       *numbered.Reading
	at        []*position
}

// position is a reader's position in a partition.
type position struct {
	partition int32
	offset    int64
	epoch     int32 // the leader epoch of the last batch read, or -1
	checked   int32 // the leader epoch in which the log was last found to have that batch
	near      int32 // the node to read from in place of the leader, 0: none
}

func (r *numberedReader) run() {
	defer r.hangUp()
	for p := range r.n.parts {
		r.at = append(r.at, &position{partition: p, epoch: -1})
	}
	for !r.over && !r.n.read(r.got) {
		if r.poll(); r.Rand.IntN(50) == 0 {
			r.hangUp()
		}
		r.Sleep(r.Between(0, 50*ms))
	}
}

// poll fetches once from each node that has something for the reader.
func (r *numberedReader) poll() {
	if r.w.Clock.Now().Sub(r.asked) > r.w.Workload.Patience {
		r.learn()
	}
	nodes := map[int32][]*position{}
	for _, p := range r.at {
		if node := r.leaders[p.partition]; p.near > 0 {
			nodes[p.near] = append(nodes[p.near], p)
		} else if r.validate(p) {
			nodes[node] = append(nodes[node], p)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		if !r.fetch(node, nodes[node]) {
			for _, p := range nodes[node] {
				p.near = 0
			}
			r.Sleep(r.Between(5*ms, 50*ms))
			r.learn()
		}
	}
}

// validate asks a new leader whether its log has the records that were read. It returns whether the
// reader can fetch from this leader.
func (r *numberedReader) validate(p *position) bool {
	epoch := r.epochs[p.partition]
	if p.epoch < 0 || p.checked == epoch {
		return true
	}
	k := r.to(r.leaders[p.partition])
	if k == nil {
		r.learn()
		return false
	}
	rp := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	rp.Partition, rp.CurrentLeaderEpoch, rp.LeaderEpoch = p.partition, epoch, p.epoch
	t := kmsg.NewOffsetForLeaderEpochRequestTopic()
	t.Topic, t.Partitions = r.n.Name, append(t.Partitions, rp)
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.SetVersion(4)
	req.ReplicaID, req.Topics = -1, append(req.Topics, t)
	resp, err := k.Ask(req, nil)
	if err != nil {
		r.learn()
		return false
	}
	got := resp.(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
	switch code := typed(got.ErrorCode); {
	case code != nil:
		r.retry("asking where an epoch ends", code)
		r.Sleep(r.Between(5*ms, 50*ms))
		r.learn()
		return false
	case r.n.deleted: // the request has only the topic's name, which another topic may have by now
	case got.EndOffset < p.offset:
		r.w.Fail("%s, partition %d: it has read up to offset %d in epoch %d, and is told that epoch %d ends at %d: it takes the log for truncated",
			r.name, p.partition, p.offset, p.epoch, got.LeaderEpoch, got.EndOffset)
	}
	p.checked = epoch
	return true
}

// fetch reads some partitions from a node. It returns false if the reader should ask again for
// their leaders.
func (r *numberedReader) fetch(node int32, at []*position) bool {
	k := r.to(node)
	if k == nil {
		return false
	}
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(13)
	req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch, req.Rack = -1, 500, 1, 16<<10, -1, r.rack
	if r.committed {
		req.IsolationLevel = 1
	}
	for _, p := range at {
		fetchPart(req, r.n.Name, p.partition, p.offset, 4<<10)
	}
	t := &req.Topics[0]
	t.TopicID = r.n.id
	for i, p := range at {
		t.Partitions[i].CurrentLeaderEpoch = r.epochs[p.partition]
	}
	resp, err := k.Ask(req, nil)
	if err != nil {
		return false
	}
	answer := resp.(*kmsg.FetchResponse)
	if code := typed(answer.ErrorCode); code != nil {
		r.retry("fetching", code)
		return false
	}
	succeeded := true
	for i := range answer.Topics {
		for j := range answer.Topics[i].Partitions {
			rp := &answer.Topics[i].Partitions[j]
			p := r.at[slices.IndexFunc(r.at, func(p *position) bool { return p.partition == rp.Partition })]
			succeeded = r.take(p, rp) && succeeded
		}
	}
	return succeeded
}

// take reads the records of a partition. It returns false if there was an error.
func (r *numberedReader) take(p *position, rp *kmsg.FetchResponseTopicPartition) bool {
	switch code := typed(rp.ErrorCode); {
	case code == kerr.OffsetOutOfRange && p.near > 0: // the leader may have this offset
		return false
	case code != nil:
		r.retry("fetching", code)
		return false
	case rp.PreferredReadReplica >= 0:
		r.w.Counts["readers sent to the nearest replica"]++
		p.near = rp.PreferredReadReplica
		return true
	}
	var aborted []checks.AbortedTransaction
	if r.committed {
		aborted = abortedOf(rp)
	}
	end, _, err := checks.EachVisible(rp.RecordBatches, aborted, func(h record.Header, batch []byte) error {
		return record.Records(batch, 1<<20, func(x record.Record) error {
			if offset := h.BaseOffset + int64(x.OffsetDelta); offset >= p.offset {
				number, err := strconv.Atoi(string(x.Value))
				r.got.Take(numbered.Stream{Writer: string(x.Key), Partition: p.partition}, number, offset)
				return err
			}
			return nil
		})
	})
	if err != nil {
		r.w.Fail("%s, partition %d, offset %d: %v", r.name, p.partition, p.offset, err)
	}
	p.offset = max(p.offset, end)
	_ = record.Each(rp.RecordBatches, func(h record.Header, _ []byte) error {
		p.epoch, p.checked = h.LeaderEpoch, r.epochs[p.partition]
		return nil
	})
	return err == nil
}

// numberedMember reads as a member of a group, and commits its positions.
type numberedMember struct {
	numberedReader
	m     *ScriptedMember
	owned map[*ownedPartition]*position
}

func (n *Numbered) newMember(name, protocol string, balanced bool) {
	var parts []*checks.Partition
	for p := range n.parts {
		parts = append(parts, checks.NewPartition(n.Name, p))
	}
	m := &numberedMember{numberedReader: numberedReader{user: n.newUser(name), committed: true}}
	m.got = n.newReading(m.user, true)
	m.m = n.w.NewScriptedMember(n.w.NewGroup(name, parts), "m", protocol, "", false)
	m.Client = m.m.Client
	m.balanced, m.m.idle = balanced, m.consume
}

// consume reads the partitions that the group has assigned to the member, and commits the offsets.
func (m *numberedMember) consume() {
	if m.n.read(m.got) {
		m.hangUp()
		m.m.LeaveForGood()
		delete(m.n.reading, m.name)
		return
	}
	before := m.owned
	m.owned, m.at = map[*ownedPartition]*position{}, nil
	for _, o := range m.m.owned {
		p := before[o]
		if p == nil {
			p = &position{partition: o.part.Index, offset: o.at, epoch: -1}
			m.got.Resume(p.partition, p.offset)
		}
		m.owned[o], m.at = p, append(m.at, p)
	}
	m.poll()
	for o, p := range m.owned {
		o.at = p.offset
	}
	owned := m.m.owned
	if code, err := m.m.commit(); code == nil && err == nil {
		for _, o := range owned {
			m.got.Commit(o.part.Index, o.at)
		}
	}
	m.Wait(20 * ms)
}
