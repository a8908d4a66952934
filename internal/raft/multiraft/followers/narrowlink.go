package followers

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Raft limits the entries in flight for each Raft group, but all groups share the link to a node. On a narrow link it
// would send most entries several times, and a follower might never catch up. Two rules prevent that:
//
//   - Raft repeats a probe at each heartbeat until the follower answers. The repetitions carry no entries.
//   - If the send queue overflows, raft sends everything again that is still in it. So a catch-up waits while that
//     queue is long. Raft tries again whenever the follower answers an append or a heartbeat.

// A catch-up adds entries to a send queue of less than these bytes. The transport's queue holds 64 MiB.
const (
	// pipelineQueue applies to a follower with entries in flight.
	pipelineQueue = 8 << 20
	// firstAppendQueue applies to one without, so that the Raft groups take turns.
	firstAppendQueue = 24 << 20
	// urgentQueue replaces firstAppendQueue for the metadata, and for a follower that the quorum needs.
	urgentQueue = 40 << 20
)

// smallProbe is the part of MaxEntryBytes up to which a probe is repeated whole, which saves a round trip after a loss.
const smallProbe = 1024

// trimmedContext marks a probe whose entries were removed. A follower drops it while it would drop the entries, because
// its answer would bring many more of them. Raft ignores the context.
var trimmedContext = []byte{1}

// IsTrimmedProbe says whether TrimProbe has removed the entries from a message.
func IsTrimmedProbe(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgApp && len(m.Context) > 0
}

// appendStart identifies where a leader's append begins.
type appendStart struct{ term, index uint64 }

// Appended records an append that is being sent.
func (t *Tracker) Appended(m *raftpb.Message) {
	if len(m.Entries) > 0 {
		t.edit(m.GetTo()).lastAppend = appendStart{m.GetTerm(), m.GetIndex()}
	}
}

// Repeats says whether m has many bytes of entries, with which the last append to its follower began too.
func (t *Tracker) Repeats(m *raftpb.Message) bool {
	if len(m.Entries) == 0 {
		return false
	}

	f := t.find(m.GetTo())
	repeated := f != nil && f.lastAppend == appendStart{m.GetTerm(), m.GetIndex()}
	return repeated && entryBytes(m.Entries) > int64(t.cfg.MaxEntryBytes/smallProbe)
}

// TrimProbe removes the entries from a message that Repeats, if it is a probe. If the earlier append was lost, the
// answer to the empty probe makes raft send them again.
func TrimProbe(o *Observation, m *raftpb.Message) {
	if to, known := o.Of(m.GetTo()); known && to.State == tracker.StateProbe {
		m.Entries = nil
		m.Context = trimmedContext
	}
}

// ChunksRequested notes a follower's request for chunks of segments. It returns whether earlier ones may still be on
// their way: the send queue is not empty, and no message was lost since the last request.
func (t *Tracker) ChunksRequested(from uint64) (congested bool) {
	congested = t.hasSendQueue(from) && !t.get(from).lostMessage
	if f := t.find(from); f != nil {
		f.lostMessage = false
	}
	return congested
}

// hasSendQueue reports whether messages wait to be sent to a replica's node.
func (t *Tracker) hasSendQueue(replica uint64) bool {
	node, known := t.cfg.Roster.NodeOf(replica)
	return known && t.cfg.Queues != nil && t.cfg.Queues.queued(node) > 0
}

// CatchUpTargets returns the nodes of the followers whose next entry is at index, because raft does not say for whom it
// reads. congested says that all of them must wait for their send queues.
func (t *Tracker) CatchUpTargets(o *Observation, index uint64) (nodes []int32, congested bool) {
	if t.cfg.Queues == nil {
		return nil, false
	}

	hasRoom := false
	for _, r := range o.Replicas {
		node, known := t.cfg.Roster.NodeOf(r.ID)
		if !known || r.ID == t.cfg.Self || r.Next != index || r.IsPaused() {
			continue
		}

		queued := t.cfg.Queues.length(node)
		hasRoom = hasRoom || queued < t.queueLimit(o, r)
		nodes = append(nodes, node)
	}
	return nodes, len(nodes) > 0 && !hasRoom
}

// queueLimit returns the size of the send queue from which a follower's catch-up waits.
func (t *Tracker) queueLimit(o *Observation, r Replica) int64 {
	switch {
	case r.State == tracker.StateReplicate && r.Next > r.Match+1:
		return pipelineQueue
	case t.cfg.Urgent || !t.CommitsWithout(o, r.ID):
		return urgentQueue
	}
	return firstAppendQueue
}

// SendQueues knows how many bytes wait to be sent to each node. All Trackers of a node share it, and it is safe for
// concurrent use. A nil *SendQueues stands for a transport without queues.
type SendQueues struct {
	queued func(node int32) int64

	mu       sync.Mutex      // guards expected
	expected map[int32]int64 // by node
}

// NewSendQueues returns the queues whose sizes in bytes queued returns, or nil if queued is nil.
func NewSendQueues(queued func(node int32) int64) *SendQueues {
	if queued == nil {
		return nil
	}
	return &SendQueues{queued: queued, expected: map[int32]int64{}}
}

// Expect counts committed entries that raft has read for a node, and that may not be in its queue yet. Once they are,
// the caller takes them back with negative bytes.
func (q *SendQueues) Expect(node int32, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.expected[node] += bytes
}

func (q *SendQueues) length(node int32) int64 {
	queued := q.queued(node)

	q.mu.Lock()
	defer q.mu.Unlock()
	return queued + q.expected[node]
}

// entryBytes returns the bytes of data in entries.
func entryBytes(entries []*raftpb.Entry) (n int64) {
	for _, e := range entries {
		n += int64(len(e.Data))
	}
	return n
}
