package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/oracle"
)

// machine is where a node runs: its addresses, its disk, its cable. After its disk was emptied it
// has another node.
type machine struct {
	name                            string
	kafka, raft, admin              string // where the server listens
	advertisedKafka, advertisedRaft string
	ip                              string   // with cables
	prefix                          []string // runs a command on the machine
	node                            *harness.Node
	mounted                         bool
}

// network connects the machines.
type network interface {
	attach(m *machine) error
	kinds() []kind
	heal() error
	close()
}

// run is one cluster, from its start to its end.
type run struct {
	t        *testing.T
	seed     uint64
	dir      string
	machines []*machine
	network  network
	admin    *kadm.Client
	ledger   *oracle.Ledger
	log      func(format string, args ...any)

	rounds int
	lastID int // the highest node id used so far
	moved  int // replicas that were moved from a node with an emptied disk to its successor

	mu      sync.Mutex
	fired   map[string]int // by kind
	drawn   map[string]int
	peakRSS int64
}

// recovers is how long the cluster may take to recover after the end of all faults: for an
// election, a start, and a write on each partition.
const recovers = 3 * time.Minute

// start starts a cluster. With onCables it uses a network of the kernel instead of proxies, with
// disks each node has a disk of its own.
func (r *run) start(ctx context.Context, machines int, onCables, disks bool) error {
	if onCables {
		var err error
		if r.network, err = newCables(r); err != nil {
			return err
		}
	} else {
		r.network = newLinks(r)
	}
	for i := range machines {
		m := &machine{name: fmt.Sprintf("m%d", i+1)}
		r.machines = append(r.machines, m)
		if err := r.network.attach(m); err != nil {
			return err
		}
		dir := filepath.Join(r.dir, m.name)
		if disks {
			if err := mountDisk(dir); err != nil {
				return err
			}
			m.mounted = true
		}
	}
	for _, m := range r.machines {
		r.lastID++
		m.node = r.newNode(m, r.lastID, r.peers())
	}
	for _, m := range r.machines {
		if err := r.launch(m); err != nil {
			return err
		}
	}
	if err := r.awaitReady(ctx, r.machines...); err != nil {
		return err
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.brokers()...), kgo.MetadataMinAge(50*time.Millisecond), kgo.DialTimeout(2*time.Second))
	if err != nil {
		return err
	}
	r.admin = kadm.NewClient(cl)
	return nil
}

// peers returns the --peers of all nodes but those of the given machines.
func (r *run) peers(except ...*machine) string {
	var out []string
	for i, m := range r.machines {
		id := i + 1 // of a founder
		if m.node != nil {
			id = m.node.ID
		}
		if !slices.Contains(except, m) {
			out = append(out, fmt.Sprintf("%d@%s", id, m.advertisedRaft))
		}
	}
	return strings.Join(out, ",")
}

func (r *run) newNode(m *machine, id int, peers string) *harness.Node {
	return harness.NewNode(harness.Config{Bin: serverBinary, ID: id, Kafka: m.kafka, Raft: m.raft, Admin: m.admin,
		Dir: filepath.Join(r.dir, m.name), LogFile: filepath.Join(r.dir, fmt.Sprintf("node-%d.log", id)), Prefix: m.prefix,
		Flags: []string{"--peers", peers, "--advertised-raft-addr", m.advertisedRaft, "--advertised-kafka-addr", m.advertisedKafka,
			"--wal-file-bytes", "32MiB", "--wal-max-bytes", "96MiB", "--rack", m.name, "--kafka-config", "group.initial.rebalance.delay.ms=0"},
		OnExit: func(err error) { r.t.Errorf("node %d ended by itself: %v", id, err) }})
}

// renew puts another node on a machine.
func (r *run) renew(m *machine, id int, peers string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m.node = r.newNode(m, id, peers)
}

// launch starts the node of a machine.
func (r *run) launch(m *machine) error { return m.node.Start() }

// processes returns the names of the machines by process id.
func (r *run) processes() map[int]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[int]string{}
	for _, m := range r.machines {
		if m.node == nil {
			continue // start has not got to it yet
		}
		if pid := m.node.PID(); pid != 0 {
			out[pid] = m.name
		}
	}
	return out
}

func (r *run) awaitReady(ctx context.Context, machines ...*machine) error {
	ctx, cancel := context.WithTimeout(ctx, recovers)
	defer cancel()
	for _, m := range machines {
		if err := m.node.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) brokers() []string {
	var out []string
	for _, m := range r.machines {
		out = append(out, m.advertisedKafka)
	}
	return out
}

// leader returns the machine that leads a random partition, or any machine if there is no leader.
func (r *run) leader(ctx context.Context, s shot) *machine {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if details, err := r.admin.Metadata(ctx, topics[0]); err == nil {
		led := details.Topics[topics[0]].Partitions[int32(s.bits%partitions)].Leader
		for _, m := range r.machines {
			if m.node.ID == int(led) && m.node.Running() {
				return m
			}
		}
	}
	return r.machines[s.a]
}

// replace moves every replica of a lost node to another one, and removes the lost node from the
// cluster.
func (r *run) replace(ctx context.Context, old, to int32) error {
	ctx, cancel := context.WithTimeout(ctx, 2*recovers)
	defer cancel()
	for _, step := range []struct {
		what string
		do   func(context.Context) error
	}{
		{"moving its replicas", func(ctx context.Context) error { return r.reassign(ctx, old, to) }},
		{"removing it", func(ctx context.Context) error { return r.unregister(ctx, old) }},
		{"giving its vote away", func(ctx context.Context) error { return r.mayNotVote(ctx, old) }},
	} {
		for {
			one, cancel := context.WithTimeout(ctx, 10*time.Second)
			err := step.do(one)
			cancel()
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				return fmt.Errorf("node %d takes the place of node %d: %s: %w", to, old, step.what, err)
			}
			rest(ctx, 200*time.Millisecond)
		}
	}
	return nil
}

// reassign asks for the moves that have not begun. It returns an error until no partition names the
// old node or is being moved.
func (r *run) reassign(ctx context.Context, old, to int32) error {
	details, err := r.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	moving, err := r.admin.ListPartitionReassignments(ctx, details.TopicsSet())
	if err != nil {
		return err
	}
	left := 0
	req := kadm.AlterPartitionAssignmentsReq{}
	details.EachPartition(func(p kadm.PartitionDetail) {
		if _, ok := moving[p.Topic][p.Partition]; ok {
			left++
			return
		}
		if i := slices.Index(p.Replicas, old); i >= 0 {
			left++
			replicas := slices.Clone(p.Replicas)
			replicas[i] = to
			req.Assign(p.Topic, p.Partition, replicas)
		}
	})
	if left == 0 {
		return nil
	}
	if len(req) > 0 {
		res, err := r.admin.AlterPartitionAssignments(ctx, req)
		if err != nil {
			return err
		}
		for _, parts := range res {
			for _, p := range parts {
				if p.Err != nil { // the topic may have been deleted, which the next call sees
					err = fmt.Errorf("%s-%d: %w", p.Topic, p.Partition, p.Err)
					continue
				}
				r.moved++
			}
		}
		return errors.Join(fmt.Errorf("%d partitions are still to be moved", left), err)
	}
	return fmt.Errorf("%d partitions are still being moved", left)
}

// unregister removes a node from the cluster.
func (r *run) unregister(ctx context.Context, id int32) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.brokers()...), kgo.DialTimeout(2*time.Second))
	if err != nil {
		return err
	}
	defer cl.Close()
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = id
	res, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(res.ErrorCode); err != nil && !errors.Is(err, kerr.BrokerIDNotRegistered) { // the answer to an earlier request was lost
		return fmt.Errorf("%w: %s", err, deref(res.ErrorMessage))
	}
	return nil
}

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// mayNotVote returns an error while a node votes on the metadata.
func (r *run) mayNotVote(ctx context.Context, id int32) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.brokers()...), kgo.DialTimeout(2*time.Second))
	if err != nil {
		return err
	}
	defer cl.Close()
	req := kmsg.NewPtrDescribeQuorumRequest()
	part := kmsg.NewDescribeQuorumRequestTopicPartition()
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic, topic.Partitions = "__cluster_metadata", append(topic.Partitions, part)
	req.Topics = append(req.Topics, topic)
	res, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if res.ErrorCode != 0 || len(res.Topics) != 1 || len(res.Topics[0].Partitions) != 1 || res.Topics[0].Partitions[0].ErrorCode != 0 {
		return fmt.Errorf("the quorum can't be described: %+v", res)
	}
	voters := res.Topics[0].Partitions[0].CurrentVoters
	for _, v := range voters {
		if v.ReplicaID == id {
			return fmt.Errorf("node %d still votes on the metadata: %v", id, voters)
		}
	}
	return nil
}

// topicDirs returns the data directories of all replicas of each partition.
func (r *run) topicDirs(ctx context.Context) (map[oracle.TP][]string, error) {
	details, err := r.admin.ListTopics(ctx, topics...)
	if err != nil {
		return nil, err
	}
	out := map[oracle.TP][]string{}
	details.EachPartition(func(p kadm.PartitionDetail) {
		for _, id := range p.Replicas {
			for _, m := range r.machines {
				if m.node.ID == int(id) {
					tp := oracle.TP{Topic: p.Topic, Partition: p.Partition}
					out[tp] = append(out[tp], m.node.Dir)
				}
			}
		}
	})
	for tp, dirs := range out {
		if len(dirs) != 3 {
			return nil, fmt.Errorf("%v has %d copies, not 3", tp, len(dirs))
		}
	}
	if len(out) != len(topics)*partitions {
		return nil, fmt.Errorf("%d partitions, not %d", len(out), len(topics)*partitions)
	}
	return out, nil
}

// watchMemory samples the memory of the processes until ctx ends.
func (r *run) watchMemory(ctx context.Context) {
	for ctx.Err() == nil {
		for pid := range r.processes() {
			if u, err := harness.UsageOf(pid); err == nil { // otherwise it has just ended
				r.mu.Lock()
				r.peakRSS = max(r.peakRSS, u.PeakRSS)
				r.mu.Unlock()
			}
		}
		rest(ctx, 300*time.Millisecond)
	}
}

// awaitMetric waits until the metrics of a node contain a line.
func (r *run) awaitMetric(ctx context.Context, m *machine, line string) error {
	ctx, cancel := context.WithTimeout(ctx, recovers)
	defer cancel()
	for {
		text, err := metrics(ctx, m)
		if err == nil && strings.Contains(text, "\n"+line+"\n") {
			return nil
		}
		if ctx.Err() != nil || !m.node.Running() {
			return fmt.Errorf("node %d: no metric %q: %w\n%s", m.node.ID, line, errors.Join(err, ctx.Err()), m.node.Tail())
		}
		rest(ctx, 100*time.Millisecond)
	}
}

func metrics(ctx context.Context, m *machine) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return m.node.MetricsText(ctx)
}

// stop ends everything that start has begun.
func (r *run) stop() {
	for _, m := range r.machines {
		if m.node != nil {
			m.node.Kill()
		}
	}
	if r.admin != nil {
		r.admin.Close()
	}
	if r.network != nil {
		r.network.close()
	}
	for _, m := range r.machines {
		if m.mounted && !r.t.Failed() {
			if err := unmountDisk(filepath.Join(r.dir, m.name)); err != nil {
				r.t.Error(err)
			}
		}
	}
}

// side creates and deletes topics during the faults, and keeps every third. It returns the topics
// that must exist in the end, and those that must not. It sends each request to create a topic
// once, and ignores the topic if there is no answer, because a second request could arrive after
// the topic was deleted, and create it again.
func (r *run) side(ctx context.Context) (stays, gone []string) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.brokers()...), kgo.MetadataMinAge(50*time.Millisecond), kgo.DialTimeout(2*time.Second), kgo.RequestRetries(0))
	if err != nil {
		r.t.Error(err)
		return nil, nil
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	for i := 0; ctx.Err() == nil; i++ {
		name := fmt.Sprintf("side-%d", i)
		one, cancel := context.WithTimeout(ctx, 20*time.Second)
		res, err := admin.CreateTopic(one, 3, 3, nil, name)
		cancel()
		made := errors.Join(err, res.Err) == nil
		switch {
		case made && i%3 == 0:
			stays = append(stays, name)
		case made && r.ask(ctx, func(ctx context.Context) error {
			res, err := r.admin.DeleteTopic(ctx, name)
			return errors.Join(err, res.Err)
		}, kerr.UnknownTopicOrPartition):
			gone = append(gone, name)
		}
		rest(ctx, time.Second)
	}
	return stays, gone
}

// ask repeats a request if the answer was lost. The error already then means that it has been
// carried out.
func (r *run) ask(ctx context.Context, f func(context.Context) error, already error) bool {
	for range 3 {
		one, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := f(one)
		cancel()
		if err == nil || errors.Is(err, already) {
			return true
		}
		rest(ctx, 200*time.Millisecond)
	}
	return false
}

// checkSide checks that the topics of side exist or not, and that deleted ones have left no files.
func (r *run) checkSide(ctx context.Context, stays, gone []string) error {
	details, err := r.admin.ListTopics(ctx)
	if err != nil {
		return err
	}
	var bad []error
	for _, name := range stays {
		if !details.Has(name) || len(details[name].Partitions) != 3 {
			bad = append(bad, fmt.Errorf("topic %s was made, and is not there: %v", name, slices.Collect(maps.Keys(details))))
		}
	}
	for _, name := range gone {
		if details.Has(name) {
			bad = append(bad, fmt.Errorf("topic %s was deleted, and is there", name))
		}
	}
	for len(bad) == 0 {
		var left []string
		for _, m := range r.machines {
			for _, name := range gone {
				if path := filepath.Join(m.node.Dir, "topics", name); exists(path) {
					left = append(left, path)
				}
			}
		}
		if len(left) == 0 {
			break
		}
		if ctx.Err() != nil {
			return fmt.Errorf("files of deleted topics: %v", left)
		}
		rest(ctx, 100*time.Millisecond)
	}
	return errors.Join(bad...)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
