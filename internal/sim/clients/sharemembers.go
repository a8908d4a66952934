package clients

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// shareMember is a member of the share group. Until the cluster is healed it also releases, rejects
// and renews records, hangs for longer than its locks, and vanishes.
type shareMember struct {
	*Client
	l           *ShareLoad
	name        string
	lives       int
	epoch       int32
	coordinator coordinatorConn
	beat        time.Time // when the next heartbeat is due
	assigned    []*checks.Queue
	leaders     map[*checks.Queue]int32
	sessions    map[int32]*shareSession // by node
	opened      int
}

// shareSession is a session on one connection. Each has a member id of its own, because the late
// end of an earlier session would release its records at a moment that the checks can't know.
type shareSession struct {
	*Conn
	id     string
	epoch  int32
	queues []*checks.Queue
	held   []*checks.Hold // the acquired records, by ascending offset in each partition
}

func (m *shareMember) run() {
	w := m.w
	for m.coordinator.key = checks.ShareGroup; !m.l.stopped; {
		if !w.Clock.Now().Before(m.beat) {
			m.heartbeat()
		}
		m.poll()
		busy := m.holds()
		switch n := m.Rand.IntN(30); {
		case w.Healed && busy:
		case w.Healed || n > 1 || !busy:
			m.Sleep(m.Between(10*ms, 100*ms))
		case n == 0:
			w.Counts["share members hung"]++
			m.Sleep(m.Between(checks.ShareLock/2, 2*checks.ShareLock))
		default:
			w.Counts["share members vanished"]++
			for _, node := range slices.Sorted(maps.Keys(m.sessions)) {
				w.After(engine.Pick(m.Rand, 0, 2*checks.ShareLock), m.sessions[node].Close) // A node may notice it late.
			}
			clear(m.sessions)
			m.lives, m.epoch, m.assigned, m.beat = m.lives+1, 0, nil, time.Time{}
		}
	}
	m.assigned, m.epoch = nil, -1
	m.poll()
	m.heartbeat()
	m.coordinator.hangUp()
	m.l.running--
}

func (m *shareMember) heartbeat() {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: checks.ShareGroup, MemberID: fmt.Sprint(m.name, "-", m.lives), MemberEpoch: m.epoch}
	if m.epoch == 0 {
		req.SubscribedTopicNames = m.l.topics
	}
	resp, ok := m.askCoordinator(&m.coordinator, req).(*kmsg.ShareGroupHeartbeatResponse)
	if !ok {
		return
	}
	switch code := typed(resp.ErrorCode); code {
	case nil:
		m.epoch, m.beat = resp.MemberEpoch, m.w.Clock.Now().Add(time.Duration(resp.HeartbeatIntervalMillis)*ms)
		if resp.Assignment == nil {
			return
		}
		m.assigned = nil
		for _, t := range resp.Assignment.TopicPartitions {
			for _, p := range t.Partitions {
				m.assigned = append(m.assigned, m.queue(t.TopicID, p))
			}
		}
	case kerr.UnknownMemberID, kerr.FencedMemberEpoch:
		m.epoch, m.assigned = 0, nil
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress:
		m.coordinator.hangUp()
	default:
		m.w.Fail("%s: ShareGroupHeartbeat: %v, which ends a client", m.name, code)
	}
}

func (m *shareMember) queue(topic [16]byte, index int32) *checks.Queue {
	return m.l.Queues[slices.IndexFunc(m.l.Queues, func(q *checks.Queue) bool { return m.l.ids[q.Topic] == topic && q.Index == index })]
}

// poll makes a request in each session.
func (m *shareMember) poll() {
	wanted := map[int32][]*checks.Queue{}
	for _, q := range m.assigned {
		if m.balanced {
			m.leaders[q] = 1
		} else if m.leaders[q] == 0 {
			m.leaders[q] = m.findLeader(q.Partition)
		}
		wanted[m.leaders[q]] = append(wanted[m.leaders[q]], q)
	}
	for _, n := range m.w.Nodes {
		s, queues := m.sessions[n.ID], wanted[n.ID]
		switch {
		case s == nil && len(queues) == 0:
			continue
		case s == nil:
			m.opened++
			s = &shareSession{Conn: m.Dial(n.ID), id: fmt.Sprint(m.name, ".", m.opened)}
		case len(queues) == 0:
			s.epoch = -1
		}
		if s.Conn != nil && m.exchange(s, queues, !m.holds()) && s.epoch >= 0 {
			s.epoch++
			m.sessions[n.ID] = s
			continue
		}
		if delete(m.sessions, n.ID); s.Conn != nil {
			s.Close()
		}
		for _, q := range queues {
			delete(m.leaders, q)
		}
	}
}

func (m *shareMember) holds() bool {
	for _, s := range m.sessions {
		if len(s.held) > 0 {
			return true
		}
	}
	return false
}

// decide chooses the acks of the records of a session, and reports whether any renews a lock.
func (m *shareMember) decide(s *shareSession) (renews bool) {
	slow := s.epoch > 0 && m.Rand.IntN(6) == 0
	for _, h := range s.held {
		switch n := m.Rand.IntN(100); {
		case h.Gap:
			h.Ack = share.Gap
		case m.w.Healed:
			h.Ack = share.Accept
		case n < 2:
			h.Ack = share.Reject
		case n < 5 || h.Offset%97 == 13: // Some records fail every time.
			h.Ack = share.Release
		case n < 50 && slow:
			h.Ack, renews = share.Renew, true
		default:
			h.Ack = share.Accept
		}
	}
	return renews
}

type shareAcks = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// acksOf returns the acks for a partition, with one batch for each run of offsets.
func acksOf(held []*checks.Hold, q *checks.Queue) (batches []shareAcks) {
	for _, h := range held {
		if h.Queue != q {
			continue
		}
		if len(batches) == 0 || batches[len(batches)-1].LastOffset+1 != h.Offset {
			batches = append(batches, shareAcks{FirstOffset: h.Offset})
		}
		b := &batches[len(batches)-1]
		b.LastOffset, b.AcknowledgeTypes = h.Offset, append(b.AcknowledgeTypes, h.Ack)
	}
	return batches
}

// exchange acknowledges all records of a session, and mostly fetches the next ones with the same
// request. It reports whether the session can go on.
func (m *shareMember) exchange(s *shareSession, queues []*checks.Queue, idle bool) bool {
	var req kmsg.Request
	if renews := m.decide(s); renews || s.epoch < 0 || len(s.held) > 0 && m.Rand.IntN(5) == 0 {
		req = m.ackRequest(s, renews)
	} else {
		req = m.fetchRequest(s, queues, idle)
	}
	asked := m.l.Begin(s.id, func() bool { return !s.broken && s.epoch >= 0 }, s.held)
	s.held = slices.DeleteFunc(slices.Clone(s.held), func(h *checks.Hold) bool { return h.Ack != share.Renew })
	succeeded := true
	checkCode := func(code int16) *kerr.Error {
		k := typed(code)
		if k != nil && k != kerr.InvalidRecordState {
			if succeeded = false; !k.Retriable {
				m.w.Fail("%s: %T: %v, which reaches the application", s.id, req, k)
			}
		}
		return k
	}
	_, err := s.Ask(req, func(resp kmsg.Response) {
		switch resp := resp.(type) {
		case *kmsg.ShareAcknowledgeResponse:
			checkCode(resp.ErrorCode)
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					asked.Acknowledged(m.queue(t.TopicID, p.Partition), checkCode(p.ErrorCode))
				}
			}
		case *kmsg.ShareFetchResponse:
			checkCode(resp.ErrorCode)
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					q := m.queue(t.TopicID, p.Partition)
					asked.Acknowledged(q, checkCode(p.AcknowledgeErrorCode))
					if s.held = append(s.held, asked.Delivered(q, &p)...); p.ErrorCode != 0 {
						m.fetchFailed(q, typed(p.ErrorCode))
					}
				}
			}
		}
	})
	return err == nil && succeeded
}

// fetchFailed handles the errors of a partition that Java's share consumer survives.
func (m *shareMember) fetchFailed(q *checks.Queue, code *kerr.Error) {
	if delete(m.leaders, q); !slices.Contains([]int16{3, 6, 9, 56, 74, 75, 78, 100, 103}, code.Code) {
		m.w.Fail("%s: fetching from %s: %v, which reaches the application", m.name, q, code)
	}
}

func (m *shareMember) ackRequest(s *shareSession, renews bool) kmsg.Request {
	req := &kmsg.ShareAcknowledgeRequest{Version: 2, GroupID: new(checks.ShareGroup), MemberID: &s.id, ShareSessionEpoch: s.epoch, IsRenewAck: renews}
	for _, q := range m.l.Queues {
		if acks := acksOf(s.held, q); len(acks) > 0 {
			req.Topics = append(req.Topics, kmsg.ShareAcknowledgeRequestTopic{TopicID: m.l.ids[q.Topic],
				Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: q.Index, AcknowledgementBatches: acks}}})
		}
	}
	return req
}

// fetchRequest names the partitions with acks, and those that join or leave the session.
func (m *shareMember) fetchRequest(s *shareSession, queues []*checks.Queue, idle bool) kmsg.Request {
	req := &kmsg.ShareFetchRequest{Version: 2, GroupID: new(checks.ShareGroup), MemberID: &s.id, ShareSessionEpoch: s.epoch, MaxBytes: 1 << 20, MaxRecords: 500}
	if !m.w.Healed {
		req.MinBytes, req.MaxBytes = engine.Pick[int32](m.Rand, 0, 1, 1, 2000), engine.Pick[int32](m.Rand, 1, 16<<10, 1<<20, 1<<20)
		req.MaxRecords, req.ShareAcquireMode = engine.Pick[int32](m.Rand, 3, 20, 60), int8(m.Rand.IntN(2))
	}
	if idle {
		req.MaxWaitMillis = 300
	}
	for _, q := range m.l.Queues {
		p := kmsg.ShareFetchRequestTopicPartition{Partition: q.Index}
		for _, b := range acksOf(s.held, q) {
			p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
		}
		was, is := slices.Contains(s.queues, q), slices.Contains(queues, q)
		if is && !was || len(p.AcknowledgementBatches) > 0 {
			req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{TopicID: m.l.ids[q.Topic], Partitions: []kmsg.ShareFetchRequestTopicPartition{p}})
		}
		if was && !is {
			req.ForgottenTopicsData = append(req.ForgottenTopicsData, kmsg.ShareFetchRequestForgottenTopicsData{TopicID: m.l.ids[q.Topic], Partitions: []int32{q.Index}})
		}
	}
	s.queues = queues
	return req
}
