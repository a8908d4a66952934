package bystanders

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	// apacheKafka is the name of Kafka as a server to test.
	apacheKafka = "kafka"

	memoryLimit = "256MiB"
	user        = "app"
	password    = "a-password-for-tests"
)

// setup describes the cluster of a row.
type setup struct {
	// nodes is 1 by default. All topics are led by node 1, unless a row places them itself.
	nodes int
	// memory is the limit of a Chronik node, memoryLimit by default.
	memory string
	// tls makes all clients use TLS and SCRAM.
	tls bool
	// configs are broker configs that Chronik and Kafka both have.
	configs []string
	// flags are further flags of Chronik. Kafka runs without them.
	flags []string

	// Kafka has none of these without plugins, so it skips their rows.
	singleEndpoint bool // clients connect to node 2 only, which forwards their requests to node 1
	gateway        bool
	registry       bool
	tiered         bool // a directory serves as object storage
	plain          bool // PLAIN checks the passwords of SCRAM users
	tokens         bool // OAUTHBEARER accepts the tokens of rig.provider
	delays         bool // share groups delay jobs or their retries
}

// commonConfigs put all groups, and all transactional ids, on one partition, so that they share its queue.
var commonConfigs = []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"}

// rig is the running cluster of a row.
type rig struct {
	t        *testing.T
	setup    setup
	isKafka  bool
	cluster  *harness.Cluster
	admin    *kadm.Client
	gateway  string // the URL of node 1's HTTP gateway
	provider *tokenstest.Provider
	crowd    *crowd
}

func newRig(t *testing.T, server string, s setup) *rig {
	s.nodes = max(s.nodes, 1)
	r := &rig{t: t, setup: s, isKafka: server == apacheKafka}
	if r.isKafka {
		r.startKafka()
	} else {
		r.startChronik(server)
	}

	r.admin = kadm.NewClient(r.cluster.ClientForTest(t))
	if s.tls {
		harness.Check(t, harness.CreateUsers(r.context(), r.admin, harness.User(user, password)))
		poll.NoError(t, setupTimeout, func() error { return r.client("setup").Ping(r.context()) })
	}
	r.crowd = newCrowd(r)
	return r
}

func (r *rig) startChronik(server string) {
	flags := append(harness.ConfigFlags(slices.Concat(commonConfigs, r.setup.configs)...), "--memory-limit", cmp.Or(r.setup.memory, memoryLimit))
	if r.setup.singleEndpoint {
		flags = append(flags, "--one-address")
	}
	if r.setup.tiered {
		flags = append(flags, "--remote-url", "file://"+r.t.TempDir())
		flags = append(flags, harness.ConfigFlags("remote.upload.interval.ms=1000", "log.retention.check.interval.ms=1000")...)
	}
	if r.setup.tokens {
		r.provider = tokenstest.New(r.t)
		flags = append(flags, harness.ConfigFlags("sasl.oauthbearer.jwks.endpoint.url="+r.provider.File(),
			"sasl.oauthbearer.expected.issuer="+tokenstest.Issuer, "sasl.oauthbearer.expected.audience="+tokenstest.Audience)...)
	}
	r.cluster = harness.NewForTest(r.t, server, r.setup.nodes, append(flags, r.setup.flags...)...)

	if r.setup.tls {
		harness.Check(r.t, r.cluster.Secure(filepath.Join(r.t.TempDir(), "certs")))
	}
	if r.setup.gateway {
		addrs, err := r.cluster.ServeGateway()
		harness.Check(r.t, err)
		r.gateway = "http://" + addrs[0]
	}
	if r.setup.registry {
		harness.Check(r.t, r.cluster.ServeRegistry())
	}
	r.cluster.RunForTest(r.t, setupTimeout)
}

func (r *rig) startKafka() {
	if s := r.setup; s.singleEndpoint || s.gateway || s.registry || s.tiered || s.plain || s.tokens || s.delays {
		r.t.Skip("Kafka lacks this feature")
	}

	shareState := []string{"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1"}
	properties := strings.Join(slices.Concat(commonConfigs, shareState, r.setup.configs), "\n")
	cluster, _, err := harness.NewKafka(r.context(), r.t.TempDir(), r.setup.nodes, r.setup.tls, properties)
	harness.Check(r.t, err)
	r.cluster = cluster

	r.t.Cleanup(cluster.Stop)
	for _, n := range cluster.Nodes {
		harness.Check(r.t, n.Start())
	}
	admin := kadm.NewClient(cluster.ClientForTest(r.t))
	poll.Until(r.t, setupTimeout, "all brokers are registered", func() bool {
		brokers, _ := admin.ListBrokers(r.context())
		return len(brokers) == r.setup.nodes
	})
}

// context bounds one step of a row's preparation.
func (r *rig) context() context.Context { return harness.Context(r.t, setupTimeout) }

// client returns a client on a fast link, which is closed with the test.
func (r *rig) client(id string, opts ...kgo.Opt) *kgo.Client {
	client, err := r.newClient(r.t.Context(), id, link{}, opts...)
	harness.Check(r.t, err)
	r.t.Cleanup(client.Close)
	return client
}

// newClient returns a client that gives up when ctx ends. The caller must close it.
func (r *rig) newClient(ctx context.Context, id string, over link, opts ...kgo.Opt) (*kgo.Client, error) {
	all := []kgo.Opt{kgo.WithContext(ctx), kgo.ClientID(id), kgo.ProducerBatchCompression(kgo.NoCompression())}
	if r.setup.singleEndpoint {
		all = append(all, kgo.SeedBrokers(r.cluster.Node(2).Kafka))
	}
	if r.setup.tls {
		over.tls = r.cluster.TLS.ClientConfig()
		over.tls.ServerName, _, _ = net.SplitHostPort(r.cluster.TLS.Addrs[0])
		all = append(all, kgo.SeedBrokers(r.cluster.TLS.Addrs...), kgo.SASL(cmp.Or(over.sasl, scram.Auth{User: user, Pass: password}.AsSha512Mechanism())))
	}

	all = append(all, kgo.Dialer(over.dial))
	return r.cluster.NewClient(append(all, opts...)...)
}

// createTopic creates a topic whose partitions have these replicas, or only one on node 1. It returns when they have
// leaders.
func (r *rig) createTopic(name string, partitions int, replicas ...int32) {
	if len(replicas) == 0 {
		replicas = []int32{1}
	}
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p := range int32(partitions) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: replicas})
	}

	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(r.context(), r.cluster.ClientForTest(r.t))
	harness.Check(r.t, err)
	if created := resp.Topics[0]; created.ErrorCode != 0 {
		r.t.Fatalf("creating %s: error %d", name, created.ErrorCode)
	}

	poll.Until(r.t, setupTimeout, name+" has leaders", func() bool {
		ends, err := r.admin.ListEndOffsets(r.context(), name)
		return err == nil && ends.Error() == nil && len(ends[name]) == partitions
	})
}

const (
	backlogPartitions = 8
	backlogBytes      = 64 * MB
)

// createBacklog creates a topic with backlogBytes in records of the given size.
func (r *rig) createBacklog(name string, recordBytes int) {
	r.createTopic(name, backlogPartitions)
	r.fill(name, recordBytes)
}

func (r *rig) fill(name string, recordBytes int) {
	value := randomValue(recordBytes)
	var records []*kgo.Record
	for range backlogBytes / recordBytes {
		records = append(records, &kgo.Record{Topic: name, Value: value})
	}
	producer := r.client("setup", kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.BrokerMaxWriteBytes(16*MB))
	harness.Check(r.t, producer.ProduceSync(r.context(), records...).FirstErr())
}

// createArchive is like createBacklog, and waits until the oldest records are only in object storage.
func (r *rig) createArchive(name string) {
	r.createTopic(name, backlogPartitions)
	r.configure(name, map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "1", "segment.bytes": "2000000"})
	r.fill(name, 10*kB)

	poll.Until(r.t, setupTimeout, name+" has dropped its local copies", func() bool {
		starts, err := r.admin.ListLocalLogStartOffsets(r.context(), name)
		dropped := err == nil
		starts.Each(func(start kadm.ListedOffset) { dropped = dropped && start.Offset > 0 })
		return dropped
	})
}

func (r *rig) configure(topic string, configs map[string]string) {
	var changes []kadm.AlterConfig
	for name, value := range configs {
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}

	results, err := r.admin.AlterTopicConfigs(r.context(), changes, topic)
	harness.Check(r.t, err)
	harness.Check(r.t, results[0].Err)
}

// startAtEarliest makes a share group begin with the oldest records.
func (r *rig) startAtEarliest(group string) {
	r.configureGroup(group, "share.auto.offset.reset", "earliest")
}

func (r *rig) configureGroup(group, name, value string) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	resp, err := req.RequestWith(r.context(), r.client("setup"))
	harness.Check(r.t, err)
	if code := resp.Resources[0].ErrorCode; code != 0 {
		r.t.Fatalf("configuring %s: error %d", group, code)
	}
}

// randomValue returns a printable value that compresses badly.
func randomValue(size int) []byte {
	var value []byte
	for len(value) < size {
		value = append(value, rand.Text()...)
	}
	return value[:size]
}

// checkNode logs the long waits of the node that the clients use, and fails unless the metric reached is positive.
func (r *rig) checkNode(reached string) {
	node := r.cluster.Node(1)
	if r.setup.singleEndpoint {
		node = r.cluster.Node(2)
	}
	metrics, err := node.Metrics(r.context())
	harness.Check(r.t, err)

	for name, value := range metrics {
		if (strings.HasPrefix(name, "chronik_limit_") || name == reached) && value > 0 {
			r.t.Logf("%s %v", name, value)
		}
	}
	r.t.Logf("the node uses %.0f MiB", metrics["process_resident_memory_bytes"]/(1<<20))
	if reached != "" && metrics[reached] <= 0 {
		r.t.Errorf("the limit was not reached: %s is not positive", reached)
	}
}

// awaitMetric returns when a gauge of node 1 has reached a value. On Kafka it returns at once.
func (r *rig) awaitMetric(name string, least float64) {
	if r.isKafka {
		return
	}

	poll.Every(roundPause).For(setupTimeout).NoError(r.t, func() error {
		metrics, err := r.cluster.Node(1).Metrics(r.t.Context())
		if err == nil && metrics[name] < least {
			return fmt.Errorf("the limit was not reached: %s is %v", name, metrics[name])
		}
		return err
	})
}

// awaitCrowd returns when each member of the crowd has made progress.
func (r *rig) awaitCrowd() {
	poll.Every(roundPause).For(setupTimeout).NoError(r.t, r.crowd.everyMemberHasBegun)
}
