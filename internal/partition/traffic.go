package partition

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// maxCountedTopics is how many topics of a node have counters of their own. Clients choose how many
// topics there are, and monitoring pays for each series. Topics beyond these are counted together.
const maxCountedTopics = 1000

// otherTopics stands for the topics without counters of their own. No topic can have this name.
const otherTopics = "(others)"

// Traffic counts the data written to and read from the partitions of a topic on this node, since
// the node's start or the topic's first record after it. Writes count where the partition is led,
// so that the sum over all nodes is that of the cluster.
type Traffic struct {
	Topic                          string
	ProducedBytes, ProducedRecords int64
	FetchedBytes                   int64
}

// topicCounters counts the traffic of one topic, or of all others.
type topicCounters struct {
	produced, records, fetched atomic.Int64
	partitions                 int // how many partitions use these counters; guarded by traffic.mu
}

// traffic has the counters of all topics. A topic gets its own with its first record, and keeps
// them until this node has none of its partitions any more.
type traffic struct {
	most   int
	mu     sync.Mutex
	topics map[string]*topicCounters
	others topicCounters
}

// trafficMeter counts the traffic of one partition. It is safe for concurrent use.
//
// Invariant: it holds at most one reference to its topic's counters, from the first traffic until leave.
type trafficMeter struct {
	node    *traffic
	topic   string
	current atomic.Pointer[topicCounters] // nil until clients write or read
}

// counters returns where the partition's traffic is counted.
func (m *trafficMeter) counters() *topicCounters {
	if c := m.current.Load(); c != nil {
		return c
	}

	t := m.node
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := m.current.Load(); c != nil {
		return c
	}
	c := t.topics[m.topic]
	switch {
	case c == nil && len(t.topics) >= t.most:
		c = &t.others
	case c == nil:
		c = &topicCounters{}
		t.topics[m.topic] = c
	}
	c.partitions++
	m.current.Store(c)
	return c
}

// leave is called when the partition is taken off this node. Later writes and reads there count among
// the others.
func (m *trafficMeter) leave() {
	t := m.node
	t.mu.Lock()
	defer t.mu.Unlock()
	c := m.current.Load()
	if c == nil {
		m.current.Store(&t.others)
		return
	}
	if c.partitions--; c.partitions == 0 && t.topics[m.topic] == c {
		delete(t.topics, m.topic)
	}
}

func (m *trafficMeter) noteFetched(bytes int) { m.counters().fetched.Add(int64(bytes)) }

// noteProduced counts records that this replica has committed as the leader.
func (m *trafficMeter) noteProduced(bytes, records int) {
	c := m.counters()
	c.produced.Add(int64(bytes))
	c.records.Add(int64(records))
}

// NoteFetched counts bytes of records that this replica has sent to clients.
func (p *Partition) NoteFetched(bytes int) {
	p.meter.noteFetched(bytes)
	p.upkeep.readAt.Store(max(p.Written(), 1))
}

// Traffic returns the current statistics, by topic: at most maxCountedTopics, and otherTopics if
// there are more.
func (m *Manager) Traffic() []Traffic {
	t := &m.traffic
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]Traffic, 0, len(t.topics)+1)
	add := func(name string, c *topicCounters) {
		out = append(out, Traffic{name, c.produced.Load(), c.records.Load(), c.fetched.Load()})
	}
	for _, name := range slices.Sorted(maps.Keys(t.topics)) {
		add(name, t.topics[name])
	}
	if t.others.produced.Load()+t.others.fetched.Load() > 0 {
		add(otherTopics, &t.others)
	}
	return out
}
