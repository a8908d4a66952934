package clients

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/sim/checks"
)

// streamsInput and streamsChangelog are shared by all subtopologies, so that a run has many tasks and few
// partitions. The offsets of the input belong to the last subtopology.
const streamsInput, streamsChangelog = "stream", "stream-changelog"

// StreamsLoad is an application whose threads speak the streams protocol as Java's do. Until the
// cluster is healed they also hang, crash and restart. They process no records.
type StreamsLoad struct {
	*checks.Streams
	w        *Load
	topology streams.Topology
	running  int
	stopped  bool
}

// NewStreamsLoad starts the application, with settings that r decides. Call it after StartClients.
func NewStreamsLoad(w *Load, r *rand.Rand) *StreamsLoad {
	l := &StreamsLoad{Streams: checks.NewStreams(w.Model), w: w}
	for i := range checks.StreamsTasks / checks.StreamsPartitions {
		changelogs := []kmsg.TopicInfo{{Topic: streamsChangelog, ReplicationFactor: w.Workload.Replication}}
		l.topology.Subtopologies = append(l.topology.Subtopologies,
			streams.Subtopology{SubtopologyID: strconv.Itoa(i), SourceTopics: []string{streamsInput}, StateChangelogTopics: changelogs[:min(i, 1)]})
	}
	w.NewClient(func(c *Client) {
		for ; ; c.Sleep(50 * ms) {
			if code, err := c.create(streamsInput, checks.StreamsPartitions, w.Workload.Replication); err == nil && (code == nil || code == kerr.TopicAlreadyExists) {
				break
			}
		}
		for _, name := range []string{"a1", "a2", "b1", "c1"}[:3+r.IntN(2)] {
			m := l.start(name)
			if m.balanced = r.IntN(3) == 0; r.IntN(3) == 0 {
				m.instance = &name
			}
		}
	})
	return l
}

// start starts a thread. The first letter of its name is its process.
func (l *StreamsLoad) start(name string) *streamsThread {
	m := &streamsThread{l: l, name: name, coordinator: coordinatorConn{key: checks.StreamsGroup}}
	m.ID, m.Process = name, name[:1]
	l.Members, l.running = append(l.Members, &m.StreamsMember), l.running+1
	m.Client = l.w.NewClient(func(*Client) { m.run() })
	return m
}

// Finish waits until the group is stable, adds a process, and waits again.
func (l *StreamsLoad) Finish() {
	w, within := l.w, l.w.Bound(3*checks.WritableWithin)
	rest := func(quiet time.Duration) {
		if !w.Run(within, func() bool { return w.Clock.Now().Sub(l.Changed) > quiet && l.WhyUnstable() == "" }) {
			w.Fail("the streams group is not at rest %v after healing: %s: %s", within, l.WhyUnstable(), w.Describe())
		}
	}
	rest(checks.StreamsSession)
	l.Calm = true
	l.start("new")
	rest(checks.StreamsSession / 4)
	l.Calm, l.stopped = false, true
	w.Run(within, func() bool { return l.running == 0 })
}

type streamsThread struct {
	*Client
	checks.StreamsMember
	l           *StreamsLoad
	name        string
	instance    *string
	lives       int
	coordinator coordinatorConn
	// tasksSent and offsetsSent are true if the last heartbeat succeeded, and the thread's tasks or task offsets,
	// respectively, have not changed since.
	tasksSent, offsetsSent bool
}

func (m *streamsThread) run() {
	for w := m.w; !m.l.stopped; {
		m.Sleep(m.heartbeat())
		for t, r := range m.Roles {
			if up := r != checks.NoRole && (m.CaughtUp[t] || m.Rand.IntN(3) == 0); up != m.CaughtUp[t] {
				m.CaughtUp[t], m.offsetsSent = up, false
			}
		}
		if w.Healed {
			continue
		}
		switch m.Rand.IntN(50) {
		case 0:
			m.Sleep(m.Between(checks.StreamsSession/2, 2*checks.StreamsSession))
		case 1:
			m.restart()
		case 2, 3:
			m.leave(m.instance != nil)
			m.Sleep(m.Between(0, time.Second))
		}
		m.commit()
	}
	m.leave(false)
	m.coordinator.hangUp()
	m.l.running--
}

// restart drops all tasks, and takes a new member id.
func (m *streamsThread) restart() {
	m.lives++
	m.StreamsMember = checks.StreamsMember{ID: fmt.Sprint(m.name, "-", m.lives), Process: m.Process, Tenures: m.Tenures}
	m.tasksSent, m.offsetsSent, m.l.Calm = false, false, false
}

func (m *streamsThread) leave(keepPlace bool) {
	if m.Epoch = -1; keepPlace {
		m.Epoch = -2
	}
	req := m.request()
	m.restart()
	m.askCoordinator(&m.coordinator, req)
}

func (m *streamsThread) request() *kmsg.StreamsGroupHeartbeatRequest {
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Version: 1, Group: checks.StreamsGroup, MemberID: m.ID, MemberEpoch: m.Epoch, InstanceID: m.instance,
		RebalanceTimeoutMillis: -1,
	}
	if m.Epoch == 0 {
		req.Topology, req.ProcessID, req.RebalanceTimeoutMillis = &m.l.topology, &m.Process, 300_000
	}
	lists, offsets, ends := [][]kmsg.TaskIDs{{}, {}, {}, {}}, []kmsg.TaskOffset{}, []kmsg.TaskOffset{}
	for t, r := range m.Roles {
		at := kmsg.TaskOffset{SubtopologyID: strconv.Itoa(t / checks.StreamsPartitions), Partition: int32(t % checks.StreamsPartitions), Offset: 1 << 20}
		if lists[r] = append(lists[r], kmsg.TaskIDs{SubtopologyID: at.SubtopologyID, Partitions: []int32{at.Partition}}); r <= checks.Active {
			continue
		}
		if ends = append(ends, at); !m.CaughtUp[t] {
			at.Offset /= 2
		} else if t%2 == 0 {
			ends[len(ends)-1].Offset = math.MaxInt64 // as with an idle changelog
		}
		offsets = append(offsets, at)
	}
	if !m.tasksSent {
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = lists[checks.Active], lists[checks.Standby], lists[checks.Warmup]
	}
	if !m.tasksSent || !m.offsetsSent {
		req.TaskOffsets, req.TaskEndOffsets = offsets, ends
	}
	return req
}

// heartbeat sends a heartbeat, handles the response, and returns the time until the next heartbeat.
func (m *streamsThread) heartbeat() time.Duration {
	const backoff = 100 * ms
	sent := m.w.Clock.Now()
	resp, ok := m.askCoordinator(&m.coordinator, m.request()).(*kmsg.StreamsGroupHeartbeatResponse)
	if m.tasksSent = false; !ok {
		return backoff
	}
	switch code := typed(resp.ErrorCode); code {
	case nil:
		return m.obey(sent, resp)
	case kerr.NotCoordinator, kerr.CoordinatorNotAvailable:
		m.coordinator.hangUp()
	case kerr.CoordinatorLoadInProgress, kerr.UnreleasedInstanceID:
	case kerr.UnknownMemberID, kerr.FencedMemberEpoch, kerr.FencedInstanceID, kerr.GroupIDNotFound: // An empty group may expire.
		m.restart()
	default:
		m.w.Fail("%s: StreamsGroupHeartbeat: %v, which ends a client", m.ID, code)
	}
	return backoff
}

func (m *streamsThread) obey(sent time.Time, resp *kmsg.StreamsGroupHeartbeatResponse) time.Duration {
	for _, s := range resp.Status {
		if s.StatusCode != streams.StatusDelayed && s.StatusCode != streams.StatusMissingInternal {
			m.w.Fail("%s is told: %s", m.ID, s.StatusDetail)
		}
	}
	roles := m.Roles
	if resp.ActiveTasks != nil {
		clear(roles[:])
	}
	for i, list := range [][]kmsg.TaskIDs{resp.ActiveTasks, resp.StandbyTasks, resp.WarmupTasks} {
		for _, ids := range list {
			for _, p := range ids.Partitions {
				roles[int(ids.SubtopologyID[0]-'0')*checks.StreamsPartitions+int(p)] = checks.Active + checks.Role(i)
			}
		}
	}
	m.tasksSent, m.offsetsSent = roles == m.Roles, true
	if m.l.Told(&m.StreamsMember, sent, resp.MemberEpoch, roles); !m.tasksSent {
		return m.Between(ms, 50*ms)
	}
	return time.Duration(resp.HeartbeatIntervalMillis) * ms
}

// commit commits an offset for a task that the thread runs or has recently run, with the member id and epoch that the
// thread had when it got the task.
func (m *streamsThread) commit() {
	const first = checks.StreamsTasks - checks.StreamsPartitions
	for _, t := range slices.Backward(m.Tenures) {
		if t.Task < first || m.Rand.IntN(2) == 0 {
			continue
		}
		succeeded := m.l.Committing(t)
		resp, ok := m.askCoordinator(&m.coordinator, &kmsg.OffsetCommitRequest{Version: 9, Group: checks.StreamsGroup, MemberID: t.Member, Generation: t.Epoch,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: streamsInput, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: int32(t.Task - first)}}}},
		}).(*kmsg.OffsetCommitResponse)
		if ok && resp.Topics[0].Partitions[0].ErrorCode == 0 {
			succeeded()
		}
		return
	}
}
