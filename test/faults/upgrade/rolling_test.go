package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/oracle"
)

// plan says how a cluster is upgraded.
type plan struct {
	order     []int // the nodes by index, in the order in which they are replaced
	kill      bool  // stop nodes with kill -9 instead of SIGTERM
	away      bool  // keep nodes of both releases away until the others' logs no longer hold what they lack
	producers int
}

func (p plan) String() string {
	how := "terminated"
	if p.kill {
		how = "killed"
	}
	if p.away {
		how += " and away for long"
	}
	return fmt.Sprintf("nodes %d, %d, %d %s", p.order[0]+1, p.order[1]+1, p.order[2]+1, how)
}

// TestServersAreReplacedOneByOne upgrades clusters of the previous release under load, once with
// SIGTERM and once with kill -9, and checks all of their data after each step.
func TestServersAreReplacedOneByOne(t *testing.T) {
	needsRolling(t)
	plans := []plan{{order: []int{0, 1, 2}, away: true, producers: 150}, {order: []int{2, 0, 1}, kill: true, producers: 150}}
	for _, p := range plans {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			upgrade(t, p)
		})
	}
	seed := testenv.Seed(1)
	for deadline := time.Now().Add(testenv.Duration(0)); time.Now().Before(deadline) && !t.Failed(); seed++ {
		rng := mathrand.New(mathrand.NewPCG(seed, 0))
		p := plan{order: rng.Perm(3), kill: rng.IntN(2) == 0, away: rng.IntN(2) == 0, producers: 1500}
		t.Run(fmt.Sprintf("seed %d, %v", seed, p), func(t *testing.T) { upgrade(t, p) })
	}
}

// round is the upgrade of one cluster.
type round struct {
	*cluster
	load      *load
	store     *store
	odd       *oddTopics
	producers *producers
	idle      *idleGroups
	members   *members
	configs   configs
	aged      *aged
	features  *features
	stage     int
}

func upgrade(t *testing.T, p plan) {
	c := newCluster(t, older)
	f := prepareFeatures(c)
	c.startAll()
	r := &round{cluster: c, features: f, store: fill(c), odd: fillOdd(c), producers: startProducers(c, p.producers), idle: commitOffsets(c, 20), aged: fillAged(c)}
	r.features.fill()
	r.load = startLoad(c)
	r.members = joinGroups(c, ordersTopic, ordersPartitions)
	setConfigs(c)
	moving := startMove(c)
	r.configs = c.configs()
	r.check()
	for i, at := range p.order {
		n := c.Nodes[at]
		moving.goOn()
		if last := i == len(p.order)-1; last && p.away {
			r.absence(n, p.kill, older) // an old server fetches from newer ones what their logs no longer hold
		}
		if first := i == 0; first && p.away {
			r.absence(n, p.kill, newer)
		} else {
			c.stop(n, p.kill)
			c.verify(n)
			r.load.progress()
			c.start(n, newer)
		}
		r.load.progress()
		r.check()
	}
	moving.finish()
	r.producers.goOn()
	r.producers.retry()
	r.aged.check()
	r.odd.checkTimes()
	r.load.finish()
	if restored := r.features.finish(); restored != nil {
		r.store.in(restored).check()
		r.idle.in(restored).check()
	}
	sameFormat := older.format(t) == newer.format(t)
	if sameFormat {
		r.goBack(p.kill)
	}
	for _, n := range c.Nodes {
		c.stop(n, p.kill)
		if !sameFormat {
			c.refuse(n)
		}
		c.verify(n)
	}
}

// goBack starts each node with the previous release again. That release can't tell that a newer one
// has written the directory, so it must find everything in it.
func (r *round) goBack(kill bool) {
	r.t.Helper()
	r.configs = r.cluster.configs() // The reassignment's throttle has been removed since the last check.

	for _, n := range r.Nodes {
		r.stop(n, kill)
		r.start(n, older)
	}
	r.elect()
	r.configs.keep(r.cluster)
	r.change()
	r.store.check()
	r.producers.retry()
	r.idle.check()
	r.features.goOn()
	r.healthy()
}

// refuse starts a stopped node with the server of the previous release, which can't read its data
// directory any more. It must say so and end.
func (c *cluster) refuse(n *harness.Node) {
	c.t.Helper()
	mark := n.LogSize()
	n.Use(older.server, older.flags...)
	if err := n.Start(); err != nil {
		c.t.Fatal(err)
	}
	n.Expect()
	c.within("the previous release refuses the directory", func(ctx context.Context) error {
		if err := n.Ended(ctx); err == nil || ctx.Err() != nil || n.CountLogged(mark, "newer format") == 0 {
			return fmt.Errorf("node %d ended with %v, and does not say that the format is newer", n.ID, err)
		}
		return nil
	})
}

// verify checks the data directory of a stopped node with this build's chronik log verify.
func (c *cluster) verify(n *harness.Node) {
	c.t.Helper()
	if out, err := c.command(newer, "", "log", "verify", n.Dir); err != nil {
		c.t.Fatalf("%s: node %d: %v\n%s", c.versions(), n.ID, err, out)
	}
}

// check checks all data of the cluster, first while a server of the previous release leads the
// metadata group, then while one of this build does.
func (r *round) check() {
	r.t.Helper()
	began := time.Now()
	r.elect()
	r.load.progress()
	for _, b := range []*build{older, newer} {
		if !slices.ContainsFunc(r.Nodes, func(n *harness.Node) bool { return r.runs[n.ID] == b }) {
			continue
		}
		r.leadMetadata(b)
		r.change()
	}
	r.elect()
	r.store.check()
	r.store.checkTimes()
	r.odd.more()
	r.odd.check()
	r.producers.retry()
	r.idle.check()
	r.members.check()
	r.features.goOn()
	r.configs.keep(r.cluster)
	r.healthy()
	r.t.Logf("%s: all is as it was (looked for %v)", r.versions(), time.Since(began).Round(time.Millisecond))
}

// change creates a topic, writes to it, changes its configs, adds partitions, moves one, and
// deletes the topic, with the commands of both releases. Every node must understand each step.
func (r *round) change() {
	r.t.Helper()
	r.stage++
	topic := fmt.Sprintf("changed-%d", r.stage)
	one, other := older, newer
	if r.stage%2 == 0 {
		one, other = other, one
	}
	r.must(one, "", "topic", "create", topic, "-p", "2", "-r", "2", "-c", "retention.ms=86400000")
	lines := "first\nsecond\nthird\n"
	r.must(other, lines, "produce", topic, "-p", "1")
	r.must(one, "", "topic", "alter", topic, "--set", "segment.ms=3600000", "--unset", "retention.ms")
	r.must(other, "", "topic", "grow", topic, "-p", "3")
	r.must(one, "", "reassign", "start", "--topic", topic, "--partition", "1", "--replicas", "3,1,2", "--wait")
	if got := r.must(other, "", "consume", topic, "--until-end"); got != lines {
		r.t.Fatalf("%s: %s holds %q, want %q", r.versions(), topic, got, lines)
	}
	r.agree()
	r.must(one, "", "topic", "delete", topic)
	r.agree()
}

// agree waits until all nodes return the same metadata of topics.
func (r *round) agree() {
	r.t.Helper()
	r.eventually("all nodes return the same metadata of topics", func(ctx context.Context) error {
		var first []kmsg.MetadataResponseTopic
		for _, n := range r.Nodes {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = nil // all
			got, err := r.client.Broker(n.ID).Request(ctx, req)
			if err != nil {
				return err
			}
			topics := got.(*kmsg.MetadataResponse).Topics
			slices.SortFunc(topics, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
			for _, t := range topics {
				slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition - b.Partition) })
				for i := range t.Partitions {
					p := &t.Partitions[i]
					p.Leader, p.LeaderEpoch, p.ISR, p.OfflineReplicas = 0, 0, nil, nil // each node observes these by itself
				}
			}
			if first == nil {
				first = topics
			} else if !reflect.DeepEqual(first, topics) {
				return fmt.Errorf("%s: node %d returns %+v, node 1 %+v", r.versions(), n.ID, topics, first)
			}
		}
		return nil
	})
}

// healthy fails the test if the metrics of a node report damage, or bad data from another node.
func (c *cluster) healthy() {
	c.t.Helper()
	for _, n := range c.Nodes {
		var m map[string]float64
		c.eventually("metrics", func(ctx context.Context) (err error) {
			m, err = n.Metrics(ctx)
			return err
		})
		for _, name := range []string{"chronik_replicas_fenced", "chronik_damaged_partitions", "chronik_damage_found_total", "chronik_diverged_partitions",
			"chronik_divergence_unequal_total", "chronik_scrub_log_damage_total"} {
			if v, ok := m[name]; !ok || v != 0 {
				c.t.Fatalf("%s: node %d has %s %v (known: %v)", c.versions(), n.ID, name, v, ok)
			}
		}
	}
}

// bulkBytes is more than the write-ahead logs of the nodes hold.
const (
	bulkTopic = "bulk" // the test changes its segment.ms when it needs a change of the metadata
	bulkBytes = 160 << 20
)

// absence stops a node, writes more to the others than their logs hold, and starts the node with
// the server of a release. The node must then fetch records from the segments of the others, and
// the metadata and the state of idempotent producers from their snapshots.
func (r *round) absence(n *harness.Node, kill bool, b *build) {
	r.t.Helper()
	r.stop(n, kill)
	r.load.progress()
	r.producers.goOn()
	r.must(older, "", "topic", "create", fmt.Sprintf("while-%d-was-away-from-%s", n.ID, strings.ReplaceAll(r.versions(), " ", "-")), "-c", "retention.ms=7200000")
	if err := r.bulk(); err != nil {
		r.t.Fatalf("%s: %v", r.versions(), err)
	}
	mark := n.LogSize()
	r.start(n, b)
	r.eventually(fmt.Sprintf("node %d fetches what it lacks (%s)", n.ID, r.versions()), func(context.Context) error {
		if n.CountLogged(mark, "catching up by delta") == 0 {
			return errors.New("it does not")
		}
		return nil
	})
}

// bulk writes bulkBytes of random data, which does not compress.
func (r *round) bulk() error {
	const value = 500 << 10
	ctx, cancel := context.WithTimeout(r.t.Context(), bound)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.Brokers()...), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.MaxBufferedBytes(16<<20), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		return err
	}
	defer cl.Close()
	b := make([]byte, value)
	_, _ = rand.Read(b) // never fails
	failed := make(chan error, bulkBytes/value+1)
	for range bulkBytes / value {
		cl.Produce(ctx, &kgo.Record{Topic: bulkTopic, Value: b}, func(_ *kgo.Record, err error) { failed <- err })
	}
	for range bulkBytes / value {
		if err := <-failed; err != nil {
			return fmt.Errorf("writing to %s: %w", bulkTopic, err)
		}
	}
	return nil
}

const (
	ordersTopic      = "orders" // written by an idempotent producer
	ordersPartitions = 6
	eventsTopic      = "events" // written by a producer without idempotence
	eventsPartitions = 3
)

// load is the producers and consumers that run while the servers are replaced.
type load struct {
	c       *cluster
	ledger  *oracle.Ledger
	writer  *oracle.Writer
	plain   *oracle.Plain
	reader  *oracle.Reader
	group   *oracle.Group
	written map[string]int32
}

func startLoad(c *cluster) *load {
	c.t.Helper()
	l := &load{c: c, ledger: oracle.NewLedger(), written: map[string]int32{ordersTopic: ordersPartitions, eventsTopic: eventsPartitions}}
	for topic, partitions := range l.written {
		c.create(topic, partitions)
	}
	c.create(bulkTopic, 3, "segment.bytes=8388608") // with larger segments the records would go past the logs that bulk must fill
	var errs [4]error
	l.writer, errs[0] = l.ledger.StartWriter(oracle.Load{
		Brokers: c.Brokers(), Topic: ordersTopic, Partitions: ordersPartitions, Rate: 60, Codec: kgo.Lz4Compression(),
	})
	l.plain, errs[1] = l.ledger.StartPlain(oracle.Load{Brokers: c.Brokers(), Topic: eventsTopic, Partitions: eventsPartitions, Rate: 60})
	l.reader, errs[2] = l.ledger.StartReader("a consumer", c.Brokers(), l.written)
	l.group, errs[3] = l.ledger.StartGroup(oracle.GroupLoad{Name: "watched", Brokers: c.Brokers(), Topics: []string{eventsTopic}, Members: 2, Identify: true})
	if err := errors.Join(errs[:]...); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if !c.t.Failed() {
			return // finish has stopped the clients
		}
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		_, _ = l.writer.Stop(ctx), l.plain.Stop(ctx) // the test has failed already
		l.reader.Stop()
		_, _, _ = l.group.Stop(ctx)
	})
	return l
}

// progress waits until every partition has acknowledged another record.
func (l *load) progress() {
	l.c.t.Helper()
	l.c.within("every partition acknowledges records ("+l.c.versions()+")", l.ledger.AwaitEach)
}

// finish stops the load and checks that every acknowledged record is stored once, at its offset and
// in order, that every consumer has read it, and that all replicas have the same bytes on disk.
func (l *load) finish() {
	t := l.c.t
	t.Helper()
	l.progress()
	l.c.within("the writers end", func(ctx context.Context) error { return errors.Join(l.writer.Stop(ctx), l.plain.Stop(ctx)) })
	var ends map[oracle.TP]int64
	l.c.within("the consumers read to the end", func(ctx context.Context) (err error) {
		if ends, err = oracle.EndOffsets(ctx, l.c.Brokers(), l.written); err != nil {
			return err
		}
		events := map[oracle.TP]int64{}
		for tp, end := range ends {
			if tp.Topic == eventsTopic {
				events[tp] = end
			}
		}
		return errors.Join(l.reader.Await(ctx, ends), l.group.AwaitAll(ctx, events))
	})
	l.c.within("all records are there", func(ctx context.Context) error {
		logs, err := l.ledger.Verify(ctx, l.c.Brokers(), l.written)
		seen, bad := l.reader.Stop()
		consumed, wrong, stopped := l.group.Stop(ctx)
		bad = append(append(bad, oracle.Same("a consumer", seen, logs)...), append(wrong, oracle.Same("the group", consumed, logs)...)...)
		return errors.Join(err, stopped, bad.Err())
	})
	totals := l.ledger.Totals()
	t.Logf("%d records acknowledged, %d of unknown fate; longest gap of a partition %v", totals.Acked, totals.Unknown, totals.LongestGap.Round(time.Millisecond))
	replicas := map[oracle.TP][]string{}
	for topic, partitions := range map[string]int32{
		ordersTopic: ordersPartitions, eventsTopic: eventsPartitions, bulkTopic: 3,
		producersTopic: producersPartitions, "small-segments": 2,
	} {
		for part := range partitions {
			for _, n := range l.c.Nodes {
				tp := oracle.TP{Topic: topic, Partition: part}
				replicas[tp] = append(replicas[tp], n.Dir)
			}
		}
	}
	l.c.within("all replicas hold the same bytes", func(ctx context.Context) error { return oracle.SameSegments(ctx, replicas) })
}

// move is a reassignment that a throttle slows down, so that it lasts while servers are replaced.
type move struct {
	c    *cluster
	to   int32
	sent int
}

const movingTopic = "moving"

func startMove(c *cluster) *move {
	c.t.Helper()
	c.must(older, "", "topic", "create", movingTopic, "-p", "1", "-r", "1")
	m := &move{c: c, sent: 400}
	value := make([]byte, 20<<10)
	_, _ = rand.Read(value) // never fails
	var records []*kgo.Record
	for range m.sent {
		records = append(records, &kgo.Record{Topic: movingTopic, Value: value})
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(100<<10))
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	c.within("filling "+movingTopic, func(ctx context.Context) error { return cl.ProduceSync(ctx, records...).FirstErr() })
	m.goOn()
	return m
}

// goOn starts another move if the last one is complete: a node that has just started may not know
// the throttle yet, and finish it.
func (m *move) goOn() {
	m.c.t.Helper()
	at := m.replicas()
	if len(at) > 1 {
		return
	}
	m.to = at[0]%3 + 1
	m.c.must(older, "", "reassign", "start", "--topic", movingTopic, "--partition", "0", "--replicas", fmt.Sprint(m.to), "--throttle", "20KiB")
}

func (m *move) replicas() (at []int32) {
	m.c.t.Helper()
	m.c.eventually("where "+movingTopic+" is", func(ctx context.Context) error {
		topics, err := m.c.admin.ListTopics(ctx, movingTopic)
		if err != nil {
			return err
		}
		at = topics[movingTopic].Partitions[0].Replicas
		return topics[movingTopic].Err
	})
	return at
}

// finish removes the throttle, waits for the end of the move, and checks that no record is missing.
func (m *move) finish() {
	m.c.t.Helper()
	m.c.must(older, "", "reassign", "throttle", "none")
	m.c.eventually(movingTopic+" arrives", func(context.Context) error {
		if at := m.replicas(); !slices.Equal(at, []int32{m.to}) {
			return fmt.Errorf("it is on %v, want %d", at, m.to)
		}
		return nil
	})
	got, err := m.c.read(movingTopic, map[int32]int64{0: 0}, map[int32]int64{0: int64(m.sent)})
	if err != nil || len(got[0]) != m.sent {
		m.c.t.Fatalf("%s has %d records of %d: %v", movingTopic, len(got[0]), m.sent, err)
	}
}
