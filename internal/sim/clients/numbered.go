package clients

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/testutil/numbered"
)

// Numbered is a topic whose clients are checked by the rules of package numbered, from the answers that they get and
// nothing else. Earlier and later topics may have the same name. The clients behave like Kafka's own clients. So the
// check finds answers that would make real clients skip records, read records twice or give up.
type Numbered struct {
	w        *Load
	Name     string
	life     string // distinguishes topics with the same name
	id       [16]byte
	parts    int32
	ledger   numbered.Ledger
	writing  map[string]*user // clients that have not ended, by name
	reading  map[string]*user
	readings []*numbered.Reading
	// Stopped ends the writers, and then the readers when they have read everything.
	Stopped bool
	deleted bool // its deletion was requested: clients may fail from now on
}

// NewNumbered creates a topic, and returns when it exists. known are the ids of topics that had the
// name before.
func (c *Client) NewNumbered(name, life string, partitions int32, replicas int16, known ...[16]byte) *Numbered {
	n := &Numbered{w: c.w, Name: name, life: life, parts: partitions, writing: map[string]*user{}, reading: map[string]*user{}}
	for {
		if code, err := c.create(name, partitions, replicas); err == nil && (code == nil || code == kerr.TopicAlreadyExists) {
			break
		}
		c.Sleep(50 * ms)
	}
	for n.id == [16]byte{} || slices.Contains(known, n.id) { // some nodes do not know the new topic yet
		if t := c.describe(name); t != nil && t.ErrorCode == 0 {
			n.id = t.TopicID
		}
		c.Sleep(10 * ms)
	}
	return n
}

// describe asks any node for the metadata of a topic. It returns nil if there is no answer.
func (c *Client) describe(name string) *kmsg.MetadataResponseTopic {
	k := c.AnyNode()
	if k == nil {
		return nil
	}
	defer k.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(12)
	req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	resp, err := k.Ask(req, nil)
	if err != nil || len(resp.(*kmsg.MetadataResponse).Topics) != 1 {
		return nil
	}
	return &resp.(*kmsg.MetadataResponse).Topics[0]
}

// Recreate creates and deletes topics with the same name until over returns true. A topic's clients
// go on while clients of the next topic start. Recreate returns all topics.
func (c *Client) Recreate(name string, replicas int16, over func() bool) (all []*Numbered) {
	var ids [][16]byte
	for {
		n := c.NewNumbered(name, fmt.Sprint("life ", len(all)+1), 2, replicas, ids...)
		all, ids = append(all, n), append(ids, n.id)
		n.Start(false)
		for until := c.w.Clock.Now().Add(c.Between(ms, 8*time.Second)); !over() && c.w.Clock.Now().Before(until); {
			c.Sleep(50 * ms)
		}
		if over() {
			return all
		}
		n.deleted = true
		c.deleteByID(n.id)
	}
}

// deleteByID deletes a topic, and repeats the request until there is an answer. With the name, a
// repeated request could delete the next topic.
func (c *Client) deleteByID(id [16]byte) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.SetVersion(6)
	req.TimeoutMillis = int32(RequestTimeout / time.Millisecond)
	req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{TopicID: id})
	for {
		if k := c.AnyNode(); k != nil {
			resp, err := k.Ask(req, nil)
			k.Close()
			if err == nil {
				if code := typed(resp.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode); code == nil || code == kerr.UnknownTopicID {
					return
				}
			}
		}
		c.Sleep(50 * ms)
	}
}

// Start starts two clients of each kind: one connects to the nodes directly, the other through a load balancer. alone
// says that no other topic ever has this topic's name. If it is false, Start leaves out the clients that identify the
// topic only by name, because they could write to a later topic of that name, as in Kafka.
func (n *Numbered) Start(alone bool) {
	for _, balanced := range []bool{false, true} {
		at := "many addresses"
		if balanced {
			at = "one address"
		}
		name := func(what string) string { return fmt.Sprintf("%s at %s, %s", what, at, n.life) }
		for _, w := range []*numberedWriter{
			{kind: idempotent}, {kind: plain}, {kind: transactional}, {kind: transactional, version2: true},
		} {
			if w.kind == transactional && !w.version2 && !alone {
				continue
			}
			w.user = n.newUser(name([]string{"idempotent", "plain", "transactional"}[w.kind]))
			if w.version2 {
				w.name += ", version 2"
			}
			n.writing[w.name] = w.user
			w.Client = n.w.newNumberedClient(balanced, func() {
				w.run()
				delete(n.writing, w.name)
			})
		}
		for _, r := range []*numberedReader{
			{}, {committed: true}, {rack: RackOf(1)}, {rack: RackOf(2), committed: true},
		} {
			r.user = n.newUser(name(fmt.Sprintf("reader, committed %v, rack %q", r.committed, r.rack)))
			r.got = n.newReading(r.user, r.committed)
			r.Client = n.w.newNumberedClient(balanced, func() {
				r.run()
				delete(n.reading, r.name)
			})
		}
		if alone {
			n.newMember(name("classic member"), "classic", balanced)
			n.newMember(name("consumer member"), "consumer", balanced)
		}
	}
}

// RackOf returns the rack of a node.
func RackOf(node int32) string { return fmt.Sprint("rack", node) }

func (n *Numbered) newReading(u *user, committed bool) *numbered.Reading {
	got := numbered.NewReading(u.name, committed)
	n.reading[u.name] = u
	n.readings = append(n.readings, got)
	return got
}

func (w *Load) newNumberedClient(balanced bool, f func()) *Client {
	c := w.NewClient(func(*Client) { f() })
	c.balanced = balanced
	return c
}

// String names the topic, as in "t, life 2".
func (n *Numbered) String() string { return n.Name + ", " + n.life }

// Ended says whether all clients have ended. The clients of a deleted topic end when they learn of the deletion.
func (n *Numbered) Ended() bool { return len(n.writing)+len(n.reading) == 0 }

// Open describes the clients that have not ended, with the last error that each of them got.
// Readers wait for the writers, so it leaves out the readers while a writer has not ended.
func (n *Numbered) Open() (open []string) {
	of := n.writing
	if len(of) == 0 {
		of = n.reading
	}
	for _, name := range slices.Sorted(maps.Keys(of)) {
		open = append(open, fmt.Sprintf("%s (%s; it takes %v for the leaders, in epochs %v)", name, of[name].refused, of[name].leaders, of[name].epochs))
	}
	return open
}

// Violations returns the rules that were broken, and how many records were acknowledged.
func (n *Numbered) Violations() (broken []string, acknowledged int) {
	for _, got := range n.readings {
		broken = append(broken, n.ledger.Violations(got, n.deleted)...)
	}
	return broken, n.ledger.Count()[numbered.Acknowledged]
}

// read says whether the writers have ended and a reader has read everything.
func (n *Numbered) read(got *numbered.Reading) bool {
	return n.Stopped && len(n.writing) == 0 && !n.ledger.Lacks(got)
}

// user is a client of a numbered topic. It knows the leaders from metadata answers only, and keeps
// a connection to each node.
type user struct {
	*Client
	n       *Numbered
	name    string
	conns   map[int32]*Conn // by node id; behind a load balancer another node may answer
	leaders []int32         // each partition's leader, 0 if unknown
	epochs  []int32         // each partition's leader epoch
	asked   time.Time       // when it last asked for the leaders
	over    bool            // the topic is deleted, and the client has heard of it
	refused string          // the last error: time, request and message
}

func (n *Numbered) newUser(name string) *user {
	return &user{n: n, name: name, conns: map[int32]*Conn{}, leaders: make([]int32, n.parts), epochs: make([]int32, n.parts)}
}

// learn asks for the leaders of the partitions. Like Kafka's clients it ignores a leader epoch that
// is lower than the known one (KIP-320).
func (u *user) learn() {
	u.asked = u.w.Clock.Now()
	t := u.describe(u.n.Name)
	if t == nil || t.TopicID != u.n.id {
		u.over = u.over || u.n.deleted && t != nil
		return
	}
	for _, p := range t.Partitions {
		if p.ErrorCode == 0 && p.LeaderEpoch >= u.epochs[p.Partition] {
			u.leaders[p.Partition], u.epochs[p.Partition] = p.Leader, p.LeaderEpoch
		}
	}
}

// to returns the connection to a node, nil if there is none at the moment.
func (u *user) to(node int32) *Conn {
	if k := u.conns[node]; k != nil && !k.broken {
		return k
	}
	delete(u.conns, node)
	if node == 0 {
		return nil
	}
	k := u.Dial(node)
	if k != nil {
		u.conns[node] = k
	}
	return k
}

func (u *user) hangUp() {
	for _, node := range slices.Sorted(maps.Keys(u.conns)) {
		u.conns[node].Close()
	}
	clear(u.conns)
}

// retry says whether Kafka's clients would try again after this error. If they would give up, the
// simulation fails.
func (u *user) retry(what string, code *kerr.Error) bool {
	u.refused = fmt.Sprintf("%.1f s: %s: %s", u.w.Clock.Now().Sub(engine.Epoch).Seconds(), what, code.Message)
	switch {
	case u.n.deleted:
		u.over = u.over || code == kerr.UnknownTopicID || code == kerr.UnknownTopicOrPartition
		return true
	case code.Retriable, code == kerr.ConcurrentTransactions, code == kerr.FencedLeaderEpoch, code == kerr.UnknownLeaderEpoch:
		return true
	}
	u.w.Fail("%s: %s: %s, which ends a client", u.name, what, code.Message)
	return false
}
