package sim

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Script is a simulated cluster that runs commands, one after the other. It has no faults and no
// clients but those of the commands. Text scenarios use it. No other run is possible until it is
// closed.
type Script struct {
	w       *world
	free    func()
	lines   []string // of the trace that a scenario shows
	members map[string]*clients.ScriptedMember
	terms   map[string]uint64 // of each topic's last known leader
}

// NewScript starts a cluster. Its logs are small, so that little data fills them. The seed decides
// who wins elections, and how long things take.
func NewScript(nodes int, seed uint64) *Script { return newScript(nodes, seed, nil) }

// newScript is like NewScript, and lets change adjust the settings.
func newScript(nodes int, seed uint64, change func(*settings)) *Script {
	s := &Script{free: engine.SeedRandom(seed), terms: map[string]uint64{}, members: map[string]*clients.ScriptedMember{}}
	set := benchSettings()
	set.nodes, set.topics, set.compacted, set.producers, set.syncTime, set.netDelay = nodes, nil, nil, 0, ms, ms
	set.tick, set.segment.RetentionBytes, set.limits.FlushInterval, set.limits.FlushBytes = 20*ms, -1, 100*ms, 8<<10
	set.retention, set.session, set.rebalance = 10*time.Second, scriptSession, scriptRebalance
	set.keptSegment, set.cleaning, set.dirtyRatio, set.tombstones = 400, 500*ms, 0.01, 5*time.Second
	set.walFile, set.walCache, set.offsetParts, set.joinDelay = 64<<10, 96<<10, 1, time.Second
	set.txnStates, set.txnExpiration = 2, 7*24*time.Hour
	if change != nil {
		change(&set)
	}
	s.w = newWorldOf(Options{Seed: seed, Trace: s.hear}, set, nil)
	s.w.Model.Rules.Scripted = true
	for _, n := range s.w.Nodes {
		n.Boot(-1, vfs.LoseUnsynced())
	}
	return s
}

// Close ends the cluster.
func (s *Script) Close() {
	s.w.StopAll()
	s.free()
}

// told are parts of the lines of the trace that a scenario shows.
var told = []string{"catching up", "snapshot staged", "snapshot installed", "fenced", "must stop", "power cut within a step", " VIOLATION"}

// chance matches the attributes of a line that depend on how many elections and Raft groups there
// were. Scenarios must not depend on those.
var chance = regexp.MustCompile(` (index|group|term|epoch|replica)=\d+`)

func (s *Script) hear(line string) {
	for _, t := range told {
		if strings.Contains(line, t) {
			_, text, _ := strings.Cut(strings.TrimLeft(line, " "), " ") // without the time
			if i := strings.Index(text, ": {"); i > 0 {
				text = text[:i] // the numbers of lost sectors depend on chance
			}
			s.lines = append(s.lines, chance.ReplaceAllString(text, ""))
		}
	}
}

// Events returns the lines that were written to the trace since the last call, as far as scenarios
// show them.
func (s *Script) Events() []string {
	out := s.lines
	s.lines = nil
	return out
}

// patience is the longest that a command waits, in simulated time.
const patience = 30 * time.Second

// Run lets d of simulated time pass.
func (s *Script) Run(d time.Duration) error {
	s.w.Run(d, nil)
	return s.failure()
}

func (s *Script) failure() error {
	return s.w.Failed
}

// until waits until cond returns true.
func (s *Script) until(what string, cond func() bool) error {
	if s.w.Run(patience, cond) {
		return s.failure()
	}
	if err := s.failure(); err != nil {
		return err
	}
	return fmt.Errorf("%s: not within %v", what, patience)
}

// AwaitCount waits until an event of Counts has happened n times.
func (s *Script) AwaitCount(name string, n int) error {
	return s.until(name, func() bool { return s.w.Counts[name] >= n })
}

// client runs f as a client and waits for its result.
func (s *Script) client(f func(c *clients.Client) string) (string, error) {
	var out string
	done := false
	s.w.NewClient(func(c *clients.Client) { out = f(c); done = true })
	err := s.until("an answer", func() bool { return done })
	return out, err
}

// Topic creates a topic and waits until a leader serves. policy is its cleanup.policy, if it is not
// empty. Its replicas are on the given nodes, if there are any. Most commands are about the first
// partition of a topic.
func (s *Script) Topic(name string, partitions int32, replicas int16, policy string, on ...int32) error {
	var configs []string
	if policy != "" {
		configs = []string{"cleanup.policy", policy}
	}
	_, err := s.client(func(c *clients.Client) string {
		for {
			if code, err := c.CreateWith(name, partitions, replicas, configs, on...); err == nil && (code == nil || code == kerr.TopicAlreadyExists) {
				return ""
			}
			c.Sleep(50 * ms)
		}
	})
	if err != nil {
		return err
	}
	_, _, err = s.Leader(name)
	return err
}

// Leader waits until a node leads the partition and serves, and returns it with its term.
func (s *Script) Leader(topic string) (node int32, term uint64, err error) {
	err = s.until("a leader", func() (ok bool) {
		node, term, ok = s.leads(topic)
		return ok
	})
	s.terms[topic] = max(s.terms[topic], term)
	return node, term, err
}

// leads returns the node that serves in the latest term.
func (s *Script) leads(topic string) (node int32, term uint64, ok bool) {
	for _, n := range s.w.Nodes {
		if st, ok := s.status(n, topic); ok && st.Ready && st.Term > term {
			node, term = n.ID, st.Term
		}
	}
	return node, term, node != 0
}

func (s *Script) status(n *engine.Node, topic string) (multiraft.Status, bool) {
	if p := s.replica(n, topic); p != nil {
		return p.Status(), true
	}
	return multiraft.Status{}, false
}

// replica returns the replica of a node that runs, or nil.
func (s *Script) replica(n *engine.Node, topic string) *partition.Partition {
	if !n.Up() || n.Process.Core == nil || n.Process.Paused {
		return nil
	}
	p, _ := n.Process.Core.Partitions().Lookup(topic, 0)
	return p
}

// Put sends one batch of records to a node. They have the form key=value, or key- for a tombstone.
// It returns "offset N" for the first one, or the name of the error.
func (s *Script) Put(node int32, topic string, records ...string) (string, error) {
	b := record.NewBuilder()
	for _, r := range records {
		if key, value, ok := strings.Cut(r, "="); ok {
			b.Add(epochTime(s), []byte(key), []byte(value))
		} else {
			b.Add(epochTime(s), []byte(strings.TrimSuffix(r, "-")), nil)
		}
	}
	return s.send(node, topic, b)
}

// Produce sends one record to a node, and returns "offset N" or the name of the error. A producer
// id below 0 means none.
func (s *Script) Produce(node int32, topic, value string, id int64, epoch int16, seq int32) (string, error) {
	b := record.NewBuilder()
	if id >= 0 {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = id, epoch, seq
	}
	b.Add(epochTime(s), nil, []byte(value))
	return s.send(node, topic, b)
}

func (s *Script) send(node int32, topic string, b *record.Builder) (string, error) {
	// A new cluster can have a topic before each of its nodes has finished starting.
	n := s.w.Nodes[node-1]
	if left := engine.Epoch.Add(time.Second).Sub(s.w.Clock.Now()); left > 0 && n.Up() && !n.Process.Registered {
		s.w.Run(left, func() bool { return !n.Up() || n.Process.Registered })
	}
	return s.client(func(c *clients.Client) string {
		k := c.Dial(node)
		if k == nil {
			return "connection refused"
		}
		defer k.Close()
		return write(k, topic, b)
	})
}

// write sends a batch to the first partition of a topic, and returns "offset N" or the name of the
// error.
func write(k *clients.Conn, topic string, b *record.Builder) string {
	records, err := b.Build()
	if err != nil {
		return err.Error()
	}
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = records
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(9)
	req.Acks, req.TimeoutMillis, req.Topics = -1, int32(clients.RequestTimeout/(2*time.Millisecond)), append(req.Topics, t)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return err.Error()
	}
	r := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	if code := kerr.TypedErrorForCode(r.ErrorCode); code != nil {
		return code.Message
	}
	return fmt.Sprint("offset ", r.BaseOffset)
}

func epochTime(s *Script) int64 { return s.w.Clock.Now().UnixMilli() }

// Read returns the committed records of a replica, in the form offset:value. If there are many it
// returns the first and the last. If but is not empty, it leaves out the records whose keys begin
// with it.
func (s *Script) Read(node int32, topic, but string) (string, error) {
	p := s.replica(s.w.Nodes[node-1], topic)
	if p == nil {
		return "", fmt.Errorf("node %d has no replica of %s that answers", node, topic)
	}
	raw, err := checks.ReadReplica(p, p.LogStart(), p.HighWatermark())
	if err != nil {
		return "", err
	}
	var out []string
	for len(raw) > 0 {
		h, err := record.ParseHeader(raw)
		if err != nil {
			return "", err
		}
		err = record.Records(raw[:h.Size()], 1<<20, func(r record.Record) error {
			if but != "" && strings.HasPrefix(string(r.Key), but) {
				return nil
			}
			value := string(r.Value)
			if len(value) > 20 {
				value = fmt.Sprintf("%s... (%d bytes)", value[:10], len(value))
			}
			switch {
			case r.Key != nil && r.Value == nil:
				value = string(r.Key) + "-"
			case r.Key != nil:
				value = string(r.Key) + "=" + value
			}
			out = append(out, fmt.Sprintf("%d:%s", h.BaseOffset+int64(r.OffsetDelta), value))
			return nil
		})
		if err != nil {
			return "", err
		}
		raw = raw[h.Size():]
	}
	if len(out) > 12 {
		return fmt.Sprintf("%s ... %s (%d records)", out[0], out[len(out)-1], len(out)), nil
	}
	return strings.Join(out, " "), nil
}

// Compacted waits until a replica has compacted everything below its active segment, so that there
// is only the last record of each key.
func (s *Script) Compacted(node int32, topic string) error {
	return s.until("compaction", func() bool {
		p := s.replica(s.w.Nodes[node-1], topic)
		if p == nil || p.HighWatermark() == 0 {
			return false
		}
		st, ok := p.CleanState(s.w.Clock.Now())
		return ok && st.Dirty == 0 && st.To >= p.HighWatermark()-8
	})
}

// Elected waits for a leader in a later term than the last one that Topic, Leader, Transfer or
// Elected have seen.
func (s *Script) Elected(topic string) error {
	before := s.terms[topic]
	return s.until("an election", func() bool {
		_, term, ok := s.leads(topic)
		if ok && term > before {
			s.terms[topic] = term
		}
		return s.terms[topic] > before
	})
}

// Status describes the replica of every node. It leaves out the numbers of terms, which depend on
// chance.
func (s *Script) Status(topic string) []string {
	var out []string
	_, latest, _ := s.leads(topic)
	for _, n := range s.w.Nodes {
		switch p := s.replica(n, topic); {
		case !n.Up():
			out = append(out, fmt.Sprintf("node %d: down", n.ID))
		case n.Process.Paused:
			out = append(out, fmt.Sprintf("node %d: paused", n.ID))
		case p == nil:
			out = append(out, fmt.Sprintf("node %d: no replica", n.ID))
		default:
			st := p.Status()
			what := fmt.Sprintf("follows node %d", st.LeaderNode)
			switch {
			case st.IsLeader:
				what = "leads"
			case st.LeaderNode <= 0:
				what = "knows no leader"
			}
			if st.Term < latest {
				what += " in an old term"
			}
			out = append(out, fmt.Sprintf("node %d: %s, high watermark %d", n.ID, what, p.HighWatermark()))
		}
	}
	return out
}

// Equal waits until all replicas have the same high watermark.
func (s *Script) Equal(topic string) error {
	return s.until("equal replicas", func() bool {
		hw, n := int64(-1), 0
		for _, node := range s.w.Nodes {
			p := s.replica(node, topic)
			switch {
			case p == nil:
				continue
			case hw < 0:
				hw = p.HighWatermark()
			case p.HighWatermark() != hw:
				return false
			}
			n++
		}
		return n == s.replicas(topic)
	})
}

func (s *Script) replicas(topic string) int {
	for _, n := range s.w.Nodes {
		if !n.Up() || n.Process.Core == nil {
			continue
		}
		if t := n.Image().Topics.At(topic); t != nil {
			return len(t.Partitions[0].Replicas)
		}
	}
	return 0
}

// Cut cuts both directions between two nodes, or restores them.
func (s *Script) Cut(a, b int32, cut bool) {
	s.w.CutLink(s.w.Network.Link(a, b), cut)
	s.w.CutLink(s.w.Network.Link(b, a), cut)
}

// Isolate cuts a node off from all others, or restores its links.
func (s *Script) Isolate(node int32, cut bool) {
	for _, n := range s.w.Nodes {
		if n.ID != node {
			s.Cut(node, n.ID, cut)
		}
	}
}

// Kill ends the process of a node as kill -9 does.
func (s *Script) Kill(node int32) { s.w.Nodes[node-1].Kill() }

// Power lets the power of a node fail, which loses everything that was not synced.
func (s *Script) Power(node int32) { s.w.Nodes[node-1].PowerCut() }

// PowerIn lets the power of a node fail after so many disk operations. The node restarts by itself.
func (s *Script) PowerIn(node int32, operations int) error {
	n := s.w.Nodes[node-1]
	if !n.Up() {
		return fmt.Errorf("node %d does not run", node)
	}
	n.Process.CutPowerAfter(operations, vfs.LoseUnsynced())
	return nil
}

// Start starts the process of a node, without waiting for it to serve.
func (s *Script) Start(node int32) error {
	n := s.w.Nodes[node-1]
	if n.Up() {
		return fmt.Errorf("node %d runs", node)
	}
	n.Boot(-1, vfs.LoseUnsynced())
	return nil
}

// Pause stops the process of a node as SIGSTOP does, or continues it.
func (s *Script) Pause(node int32, stop bool) {
	p := s.w.Nodes[node-1].Process
	if stop {
		p.Paused = true
		return
	}
	p.Resume()
}

// Transfer asks the leader to transfer its leadership to a node, as often as necessary, and waits
// until that node leads and the others know it.
func (s *Script) Transfer(topic string, to int32) error {
	asked := time.Time{}
	return s.until("the transfer", func() bool {
		from, term, ok := s.leads(topic)
		switch {
		case !ok:
			return false
		case from == to:
			s.terms[topic] = max(s.terms[topic], term)
			return s.known(topic, to, term)
		case s.w.Clock.Now().Sub(asked) < time.Second:
			return false
		}
		asked = s.w.Clock.Now()
		n := s.w.Nodes[from-1]
		for _, r := range n.Process.Core.RaftGroups().Replicas() {
			if r.Topic() == topic {
				r.TransferLeadership(to)
			}
		}
		s.w.Recheck(n.Process)
		return false
	})
}

// known returns whether every replica that runs and is not cut off follows that leader.
func (s *Script) known(topic string, leader int32, term uint64) bool {
	for _, n := range s.w.Nodes {
		st, ok := s.status(n, topic)
		cut := n.ID != leader && s.w.Network.Link(leader, n.ID).Cut
		if ok && !cut && (st.Term != term || st.LeaderNode != leader) {
			return false
		}
	}
	return true
}
