package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestAGenerousSizeLimitRefusesOnlyBatchesThatAreTooLarge(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1, func(c *config.Node) { c.SetKafka("message.max.bytes", "50000000") })
	n.start()
	c := client(t, []*testNode{n}, kgo.ProducerBatchMaxBytes(20<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))
	createTopics(t, c, 1, 1, "default")
	if _, err := kadm.NewClient(c).CreateTopic(testContext(t), 1, 1, map[string]*string{"max.message.bytes": kadm.StringPtr("20971520")}, "own"); err != nil {
		t.Fatal(err)
	}
	for topic, setting := range map[string]string{"default": "message.max.bytes=50000000", "own": "max.message.bytes=20971520"} {
		produce(t, c, topic, 0, strings.Repeat("x", 2<<20))
		err := c.ProduceSync(testContext(t), &kgo.Record{Topic: topic, Value: make([]byte, config.MaxBatchBytes)}).FirstErr()
		if warnings := strings.Count(n.log.String(), setting+" counts as"); !errors.Is(err, kerr.MessageTooLarge) || warnings != 1 {
			t.Errorf("%s: %d warnings, %v", setting, warnings, err)
		}
	}
}

func TestANodeThatLacksAListenerIsNamedAndAvoided(t *testing.T) {
	t.Parallel()
	const outside = ",127.0.0.1:0?name=outside"
	nodes := newTestCluster(t, 3)
	for _, n := range nodes[:2] {
		n.cfg.KafkaAddr += outside + ",127.0.0.1:0?name=front&mode=one-address"
	}
	odd := nodes[2]
	odd.cfg.Kafka = map[string]string{"log.retention.hours": "1", config.SASLMechanisms: "PLAIN"}
	startAll(nodes)
	c := client(t, nodes[:2])
	status := func(c *kgo.Client, healthy bool, want ...string) {
		t.Helper()
		poll.NoError(t, bound, func() error {
			o, err := diagnose.ReadOverview(testContext(t), &uiclient.Cluster{Client: c, Admin: kadm.NewClient(c)})
			if err != nil {
				return err
			}
			r := o.Report()
			lacks := func(text string) bool { return !strings.Contains(fmt.Sprint(r.Findings), text) }
			if r.Healthy != healthy || o.Avoids(3) == healthy || slices.ContainsFunc(want, lacks) {
				return fmt.Errorf("findings %+v", r.Findings)
			}
			return nil
		})
	}
	const missing = "true the listener OUTSIDE of nodes 1,2 is missing on node 3"
	status(c, false, missing, "true the nodes differ in "+config.SASLMechanisms, "false the nodes differ in log.retention.hours: 168 on nodes 1,2; 1 on node 3")
	far := client(t, nodes, kgo.SeedBrokers(nodes[0].kafka.server.Addr("OUTSIDE").String()))
	status(far, false, missing)

	createTopics(t, c, 3, 2, "two")
	createTopics(t, c, 3, 3, "three")
	if load := metadata.NewBuilder(nodes[0].image()).Load(3); load.Replicas != 3 || load.Leaders != 0 {
		t.Errorf("node 3 has %+v, want only the followers that have no other node", load)
	}

	restart := func(addr string) {
		odd.stop()
		odd.cfg.KafkaAddr, odd.cfg.Kafka = addr, nil
		odd.start()
	}
	inside := odd.cfg.KafkaAddr
	restart(inside + outside)
	status(c, true)
	createTopics(t, c, 3, 3, "even")
	if load := metadata.NewBuilder(nodes[0].image()).Load(3); load.Leaders != 1 {
		t.Errorf("with the listener node 3 has %+v", load)
	}

	restart(inside)
	if _, err := kadm.NewClient(c).ElectLeaders(testContext(t), kadm.ElectPreferredReplica, nil); err != nil {
		t.Fatal(err)
	}
	for p := range int32(3) {
		produce(t, far, "even", p, "from outside")
	}
}
