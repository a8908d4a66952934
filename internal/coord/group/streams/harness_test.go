package streams

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// world is a group with its log and its clients.
type world struct {
	*testing.T
	g        *Group
	env      *Env
	log      map[string][]byte
	topology *Topology
	threads  []*thread
	refuses  bool // the log takes no records
}

// thread is a client that behaves like Java's.
type thread struct {
	id, process, zone string
	instance          *string
	version           int16
	epoch             int32
	owned, sent       tasks
	behind            bool // its copies do not catch up
}

func infos(names ...string) (list []kmsg.TopicInfo) {
	for _, name := range names {
		list = append(list, kmsg.TopicInfo{Topic: name})
	}
	return list
}

// counting reads "in" without state, and its repartition topic "re" with the changelog "log".
func counting() *Topology {
	return &Topology{Subtopologies: []Subtopology{
		{SubtopologyID: "0", SourceTopics: []string{"in"}, RepartitionSinkTopics: []string{"re"}},
		{SubtopologyID: "1", RepartitionSourceTopics: infos("re"), StateChangelogTopics: infos("log")},
	}}
}

func newWorld(t *testing.T, partitions int32) *world {
	w := &world{T: t, g: New("g"), log: map[string][]byte{}, topology: counting(), env: &Env{
		Settings: Settings{HeartbeatInterval: 5 * time.Second, OffsetInterval: time.Minute, Warmups: 2, AcceptableLag: 10, MaxSize: 1000},
		Topics:   consumer.NewTopics(0, nil), MaxDescribed: 16 << 20, MaxBytes: 256 << 20,
	}}
	w.setTopics(map[string]int32{"in": partitions, "re": partitions, "log": partitions})
	return w
}

func (w *world) setTopics(counts map[string]int32) {
	var list []consumer.Topic
	for name, n := range counts {
		list = append(list, consumer.Topic{Name: name, Partitions: n})
	}
	w.env.Topics = consumer.NewTopics(w.env.Topics.Version+1, list)
}

// add adds threads. The first letter of an id names the process.
func (w *world) add(ids ...string) *thread {
	for _, id := range ids {
		w.threads = append(w.threads, &thread{id: id, process: id[:1], version: 1, owned: tasks{}})
	}
	return w.threads[len(w.threads)-1]
}

func (w *world) request(m *thread) *Heartbeat {
	r := &kmsg.StreamsGroupHeartbeatRequest{Version: m.version, Group: "g", MemberID: m.id, MemberEpoch: m.epoch,
		InstanceID: m.instance, RebalanceTimeoutMillis: -1}
	if m.epoch == 0 {
		r.Topology, r.ProcessID, r.RebalanceTimeoutMillis = w.topology, &m.process, 1000
		r.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: m.process, Port: 80}
		r.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: m.zone}}
	}
	if m.epoch == 0 || m.sent == nil || !maps.Equal(m.sent, m.owned) {
		r.ActiveTasks, r.StandbyTasks, r.WarmupTasks = m.owned.list(active), m.owned.list(standby), m.owned.list(warmup)
		offsets, ends := map[task]int64{{"gone", 0}: 1}, map[task]int64{{"gone", 0}: 1}
		for t, as := range m.owned {
			if offsets[t], ends[t] = 90, 100; m.behind && as != active {
				offsets[t]--
			}
		}
		r.TaskOffsets, r.TaskEndOffsets, m.sent = listOffsets(offsets), listOffsets(ends), m.owned
	}
	return &Heartbeat{StreamsGroupHeartbeatRequest: r, Confirmed: true}
}

var errLost = errors.New("no answer")

func (w *world) send(hb *Heartbeat) (a Answer, err error) {
	if err = hb.Check(); err != nil {
		return a, err
	}
	ch := &consumer.Change{}
	err = w.g.Begin(ch, w.env, hb)
	stays := err == nil && hb.MemberEpoch >= 0
	if w.g.Settle(ch, w.env, stays); stays {
		a, err = w.g.Answer(ch, w.env, hb)
	}
	if w.refuses && len(ch.Records) > 0 {
		ch.Undo()
		return a, errLost
	}
	for _, r := range ch.Records {
		set(w.log, string(r.Key), r.Value, r.Value != nil)
	}
	return a, err
}

// beat sends a thread's heartbeat, and lets it obey the answer.
func (w *world) beat(m *thread) Answer {
	w.Helper()
	a, err := w.send(w.request(m))
	if errors.Is(err, errLost) || errors.Is(err, ErrOffsetsWanted) {
		m.sent = nil
		return a
	}
	if m.epoch = a.MemberEpoch; err != nil {
		w.Fatalf("%s: %v", m.id, err)
	}
	if a.ActiveTasks != nil {
		m.owned = ownedBy(&Heartbeat{StreamsGroupHeartbeatRequest: &kmsg.StreamsGroupHeartbeatRequest{
			ActiveTasks: a.ActiveTasks, StandbyTasks: a.StandbyTasks, WarmupTasks: a.WarmupTasks,
		}})
	}
	return a
}

func (w *world) leave(m *thread, epoch int32) {
	m.epoch, m.owned = epoch, tasks{}
	w.beat(m)
}

// rest sends heartbeats until nothing changes.
func (w *world) rest() {
	w.Helper()
	for round, quiet := 0, 0; quiet < 3; round++ {
		before := maps.Clone(w.log)
		for _, m := range w.threads {
			w.beat(m)
		}
		if quiet++; !maps.EqualFunc(before, w.log, bytes.Equal) {
			quiet = 0
		}
		if round > 200 {
			w.Fatalf("the group does not come to rest: %v", w.g.target)
		}
	}
}

// load returns the group that the log has.
func (w *world) load() *Group {
	g := New("g")
	for key, value := range w.log {
		_, k, err := ParseKey([]byte(key))
		if err = cmp.Or(err, g.Replay(k, value)); err != nil {
			w.Fatal(err)
		}
	}
	return g
}

// count returns how many tasks some threads have in a role, of the subtopologies with a prefix.
func count(sub string, as role, threads ...*thread) (n int) {
	for _, m := range threads {
		for t, r := range m.owned {
			if r == as && strings.HasPrefix(t.sub, sub) {
				n++
			}
		}
	}
	return n
}

func (w *world) want(what string, got, want any) {
	w.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Fatalf("%s: %v, want %v", what, got, want)
	}
}

func (w *world) refused(hb *Heartbeat, want error) {
	w.Helper()
	if _, err := w.send(hb); !errors.Is(err, want) {
		w.Fatalf("%v, want %v", err, want)
	}
}
