package broker

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// After each random event, a session's response must say what a fetch without a session says, and may leave out only what
// the client knows. The two also agree under size limits, if the other fetch has the order that KIP-227 prescribes.
func TestASessionAnswersLikeAFullFetch(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newSessionModel(t, seed)
			for range 400 {
				m.step()
			}
		})
	}
}

const modelPartitions = 4

var modelTopics = []string{"a", "b"}

// modelPart is a partition in a session, as its client knows it.
type modelPart struct {
	topic   *metadata.Topic
	request kmsg.FetchRequestTopicPartition
	edited  bool                              // the next request must name it
	told    *kmsg.FetchResponseTopicPartition // the last response for it, or nil
}

// sessionModel is a client with a session, and the world around it.
type sessionModel struct {
	*pollFleet
	rng       *rand.Rand
	session   *sessionClient
	topics    map[string]*metadata.Topic // the latest ones, even if they are deleted
	parts     []*modelPart               // in the order in which they must be served
	forgotten []kmsg.FetchRequestForgottenTopic
	isolation int8
	quiet     bool // the last response had nothing to tell
}

func newSessionModel(t *testing.T, seed uint64) *sessionModel {
	m := &sessionModel{pollFleet: newPollFleet(t), rng: rand.New(rand.NewPCG(seed, 0)), topics: map[string]*metadata.Topic{}}
	m.session = &sessionClient{t: t, c: restrictedClient(t, m.fleet), version: []int16{12, 17}[seed%2], epoch: epochNewSession}
	m.isolation = int8(seed / 2 % 2)

	for _, name := range modelTopics {
		m.topics[name] = m.topic(name, modelPartitions)
		m.allow("alice", auth.Read, auth.Topic, name)
	}
	for range 3 * modelPartitions {
		m.addPart()
	}
	return m
}

func (m *sessionModel) oneIn(n int) bool { return m.rng.IntN(n) == 0 }

func (m *sessionModel) anyTopic() *metadata.Topic {
	return m.topics[modelTopics[m.rng.IntN(len(modelTopics))]]
}

// step makes some events happen, before a fetch or during its wait, and checks the response.
func (m *sessionModel) step() {
	maxBytes := int32(1 << 20)
	var resp *kmsg.FetchResponse
	if m.quiet && m.oneIn(2) {
		resp = m.fetchAcrossEvent()
	} else {
		for range m.rng.IntN(3) {
			m.event()
		}
		if m.oneIn(3) {
			maxBytes = m.rng.Int32N(500)
		}

		req := m.nextRequest(maxBytes)
		req.SessionID = m.session.id
		req.SessionEpoch = m.session.epoch
		m.session.epoch++
		resp = ask[*kmsg.FetchResponse](m.session.c, m.session.version, req)
	}

	if resp.ErrorCode != 0 {
		m.t.Fatalf("error %d", resp.ErrorCode)
	}
	m.session.id = resp.SessionID
	m.compare(resp, ask[*kmsg.FetchResponse](m.session.c, m.session.version, m.request(m.parts, maxBytes)))
	m.quiet = len(resp.Topics) == 0 && len(m.parts) > 0
	m.react()
}

// fetchAcrossEvent makes a fetch, during whose wait something happens.
func (m *sessionModel) fetchAcrossEvent() *kmsg.FetchResponse {
	req := m.nextRequest(1 << 20)
	req.MaxWaitMillis = 10
	req.MinBytes = []int32{1, 150, 10_000}[m.rng.IntN(3)]
	finish := m.begin(m.session, req)

	if m.oneIn(8) {
		m.changeACLs()
	} else {
		m.changePartition()
	}

	// If the event has woken the fetch, it may set its timer again just as the clock advances, and need a second step.
	endWait := func() { m.clk.Advance(10 * time.Millisecond) }
	endWait()
	defer time.AfterFunc(time.Second, endWait).Stop()
	return finish()
}

func (m *sessionModel) event() {
	switch n := m.rng.IntN(40); {
	case n == 0:
		m.changeACLs()
	case n == 1:
		m.replaceTopic()
	case n == 2:
		m.isolation = 1 - m.isolation
	case n < 6:
		m.addPart()
	case n < 7 && len(m.parts) > 0:
		m.forgetPart(m.parts[m.rng.IntN(len(m.parts))])
	case n < 10 && len(m.parts) > 0:
		p := m.parts[m.rng.IntN(len(m.parts))]
		p.request.FetchOffset += m.rng.Int64N(5) - 2
		p.edited = true
	default:
		m.changePartition()
	}
}

func (m *sessionModel) changeACLs() {
	kept := slices.DeleteFunc(slices.Clone(modelTopics), func(string) bool { return m.oneIn(4) })
	m.editImage(func(img *metadata.Image) { img.ACLs = nil })
	for _, name := range kept {
		m.allow("alice", auth.Read, auth.Topic, name)
	}
}

// replaceTopic deletes a topic, and mostly creates it again. No watch is told, as if the replicas were closed later.
func (m *sessionModel) replaceTopic() {
	name := m.anyTopic().Name
	if m.nodes[1].Image().Topics.At(name) != nil {
		m.editImage(func(img *metadata.Image) { metadatatest.Delete(img, name) })
	}
	if !m.oneIn(4) {
		m.topics[name] = m.topic(name, modelPartitions)
	}
}

// changePartition changes a replica, and tells its watches as a real one does.
func (m *sessionModel) changePartition() {
	topic := m.anyTopic()
	index := m.rng.Int32N(modelPartitions)
	d := m.part(topic.Name, index)
	leader, epoch := m.nodes[1].Leader(d.group)
	edit := func(c partition.Change, change func()) {
		d.mu.Lock()
		defer d.mu.Unlock()
		change()
		d.watchers.Notify(c)
	}

	switch n := m.rng.IntN(30); {
	case leader < 0 || n == 0:
		m.lead(d, 1, epoch+1)
	case d.unreadable != nil:
		edit(partition.UrgentChange, func() { d.unreadable = nil })
	case n == 1:
		m.lead(d, -1, epoch)
	case n == 2:
		edit(partition.UrgentChange, func() { d.unreadable = partition.ErrDamaged })
	case n < 6:
		edit(partition.Change{}, func() { d.start = min(d.start+m.rng.Int64N(3), d.readable(true)) })
	case n < 10 && d.openFrom == nil:
		edit(partition.Change{}, func() { d.openFrom = new(d.hw) })
	case n < 14 && d.openFrom != nil:
		edit(partition.UrgentChange, func() { d.openFrom = nil })
	default:
		fillPart(m.t, m.fleet, topic, index, 1, m.rng.IntN(200))
	}
}

func (m *sessionModel) key(topic *metadata.Topic, index int32) request.PartKey {
	if m.session.version >= 13 {
		return request.PartKey{ID: topic.ID, Index: index}
	}
	return request.PartKey{Topic: topic.Name, Index: index}
}

// addPart adds a partition to the session, unless it is there or has just been forgotten.
func (m *sessionModel) addPart() {
	p := &modelPart{topic: m.anyTopic(), edited: true}
	p.request = fetchReq(p.topic, 0, 0).Topics[0].Partitions[0]
	p.request.Partition = m.rng.Int32N(modelPartitions)
	p.request.PartitionMaxBytes = []int32{200, 1 << 20}[m.rng.IntN(2)]

	same := func(q *modelPart) bool {
		return m.key(q.topic, q.request.Partition) == m.key(p.topic, p.request.Partition)
	}
	if !slices.ContainsFunc(m.parts, same) && len(m.forgotten) == 0 {
		m.parts = append(m.parts, p)
	}
}

func (m *sessionModel) forgetPart(p *modelPart) {
	m.parts = slices.DeleteFunc(m.parts, func(q *modelPart) bool { return q == p })
	m.forgotten = append(m.forgotten, kmsg.FetchRequestForgottenTopic{
		Topic: p.topic.Name, TopicID: p.topic.ID, Partitions: []int32{p.request.Partition},
	})
}

// request returns a request without a session that lists partitions in their order.
func (m *sessionModel) request(parts []*modelPart, maxBytes int32) *kmsg.FetchRequest {
	req := waitReq(0, 1)
	req.MaxBytes = maxBytes
	req.IsolationLevel = m.isolation
	for _, p := range parts {
		topic := kmsg.FetchRequestTopic{Topic: p.topic.Name, TopicID: p.topic.ID}
		topic.Partitions = append(topic.Partitions, p.request)
		req.Topics = append(req.Topics, topic)
	}
	return req
}

// nextRequest returns a request with the client's changes to the session.
func (m *sessionModel) nextRequest(maxBytes int32) *kmsg.FetchRequest {
	var edited []*modelPart
	for _, p := range m.parts {
		if p.edited {
			edited = append(edited, p)
		}
		p.edited = false
	}

	req := m.request(edited, maxBytes)
	req.ForgottenTopics = m.forgotten
	m.forgotten = nil
	return req
}

func partsByKey(resp *kmsg.FetchResponse) map[request.PartKey]*kmsg.FetchResponseTopicPartition {
	parts := map[request.PartKey]*kmsg.FetchResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			parts[request.PartKey{Topic: t.Topic, ID: t.TopicID, Index: p.Partition}] = &t.Partitions[i]
		}
	}
	return parts
}

// compare checks a session's response against that of a full fetch, and stores it in the partitions.
func (m *sessionModel) compare(incremental, full *kmsg.FetchResponse) {
	gotAll := partsByKey(incremental)
	wantAll := partsByKey(full)
	for _, p := range m.parts {
		key := m.key(p.topic, p.request.Partition)
		got := gotAll[key]
		want := wantAll[key]
		delete(gotAll, key)

		known := p.told != nil && p.told.HighWatermark == want.HighWatermark && p.told.LogStartOffset == want.LogStartOffset
		if known && want.ErrorCode == 0 && len(want.RecordBatches) == 0 {
			want = nil
		}
		if !reflect.DeepEqual(got, want) {
			m.t.Fatalf("%s %+v:\n got %+v\nwant %+v", p.topic.Name, p.request, got, want)
		}

		if got != nil {
			p.told = got
		} else {
			p.told.RecordBatches = nil
		}
	}
	if len(gotAll) > 0 {
		m.t.Fatalf("partitions that are not in the session: %v", gotAll)
	}
}

// react moves the served partitions back, and mostly does what a consumer would do about the last response.
func (m *sessionModel) react() {
	hasRecords := func(p *modelPart) int { return min(len(p.told.RecordBatches), 1) }
	slices.SortStableFunc(m.parts, func(a, b *modelPart) int { return hasRecords(a) - hasRecords(b) })

	for _, p := range slices.Clone(m.parts) {
		if m.oneIn(5) {
			continue
		}

		before := p.request
		d := m.part(p.topic.Name, p.request.Partition)
		switch kerr.TypedErrorForCode(p.told.ErrorCode) {
		case nil:
			p.request.FetchOffset = max(p.request.FetchOffset, fetchedEnd(p.told.RecordBatches))
		case kerr.OffsetOutOfRange:
			p.request.FetchOffset = d.start
		case kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch, kerr.NotLeaderForPartition:
			_, p.request.CurrentLeaderEpoch = m.nodes[1].Leader(d.group)
		case kerr.UnknownTopicID:
			m.forgetPart(p)
		}
		p.edited = !reflect.DeepEqual(before, p.request)
	}
}
