package cluster

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/docpage"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/netfault"
)

// All clients are in the zone of one node.
const (
	clientNode  = 1
	clientZone  = "zone-1"
	zoneRecords = 30_000
)

// TestCrossZoneTraffic measures the table of docs/cost.md on the wire, and checks the metrics that the page recommends.
func TestCrossZoneTraffic(t *testing.T) {
	long.Test(t)
	z := startZones(t)
	for i, c := range []struct {
		row     string
		rack    string
		keys    bool
		configs map[string]*string
	}{
		{row: "no `client.rack`", keys: true},
		{row: "`client.rack`, with keys", rack: clientZone, keys: true},
		{row: "`client.rack`, with keys and `leader.racks`", rack: clientZone, keys: true, configs: map[string]*string{"leader.racks": new(clientZone)}},
		{row: "`client.rack`, without keys", rack: clientZone},
		{row: "the same with the topic's `compression.type=zstd`", rack: clientZone, configs: map[string]*string{"compression.type": new("zstd")}},
	} {
		t.Run(c.row, func(t *testing.T) {
			name := fmt.Sprint("orders-", i)
			z.createSettledTopic(t, name, c.configs)
			uncompressed := z.increase(t, `chronik_broker_produced_by_codec_bytes_total{codec="none"}`)
			locality := map[string]string{"": "unknown", clientZone: "same"}[c.rack]
			fetched := z.increase(t, `chronik_broker_fetched_by_rack_bytes_total{client_rack="`+locality+`"}`)
			before := z.betweenNodes()
			producer := z.produce(t, name, c.rack, c.keys)
			consumer := z.consume(t, name, c.rack)

			stream := float64(producer.total.Load())
			want := documentedCrossings(t, c.row)
			near(t, "the producer's crossings", float64(producer.crossed.Load())/stream, want[0])
			near(t, "the crossings between nodes", float64(z.betweenNodes()-before)/stream, want[1])
			near(t, "the consumer's crossings", float64(consumer.crossed.Load())/stream, want[2])
			near(t, "the share of produced bytes in the metric", uncompressed()/stream, 1)
			near(t, "the share of fetched bytes in the metric", fetched()/float64(consumer.total.Load()), 1)
		})
	}
}

func near(t *testing.T, what string, got, want float64) {
	t.Helper()
	t.Logf("%s: %.2f", what, got)
	if !(math.Abs(got-want) <= 0.15) { // NaN fails too.
		t.Errorf("%s: %.2f, want about %.1f", what, got, want)
	}
}

// documentedCrossings returns the figures of a row in the manual's table.
func documentedCrossings(t *testing.T, row string) (figures [3]float64) {
	page, err := os.ReadFile(docpage.Path(t, "docs/cost.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "\n| "+row+" | ")
	if _, err := fmt.Sscanf(rest, "%f | %f | %f", &figures[0], &figures[1], &figures[2]); err != nil {
		t.Fatalf("the manual has no row %q: %v", row, err)
	}
	return figures
}

// zones is a cluster with follower fetching, and one node in each of three zones.
type zones struct {
	*cluster
	links *netfault.Network
}

func startZones(t *testing.T) *zones {
	c := harness.NewForTest(t, serverBinary, 3, "--kafka-config", config.ReplicaSelector+"="+config.RackAwareSelector)
	for _, n := range c.Nodes {
		n.Use("", "--rack", fmt.Sprint("zone-", n.ID))
	}
	links := c.LinksForTest(t)
	c.RunForTest(t, bound)
	return &zones{cluster: &cluster{Cluster: c, admin: kadm.NewClient(c.ClientForTest(t))}, links: links}
}

// createSettledTopic creates a topic, and waits until each partition has its preferred leader.
func (z *zones) createSettledTopic(t *testing.T, name string, configs map[string]*string) {
	if _, err := z.admin.CreateTopic(t.Context(), partitions, 3, configs, name); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		m, err := z.admin.Metadata(t.Context(), name)
		if err != nil {
			return err
		}
		for _, p := range m.Topics[name].Partitions {
			want := p.Replicas[0]
			if configs["leader.racks"] != nil {
				want = clientNode
			}
			if p.Leader != want {
				_, err := z.admin.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, m.Topics.TopicsSet())
				return fmt.Errorf("node %d leads partition %d (election: %v)", p.Leader, p.Partition, err)
			}
		}
		return m.Topics.Error()
	})
}

// betweenNodes returns the bytes that the nodes have sent to each other.
func (z *zones) betweenNodes() int {
	return z.links.Counts("1", "2").Passed + z.links.Counts("1", "3").Passed + z.links.Counts("2", "3").Passed
}

// increase returns a function that says by how much a counter has grown on all nodes together.
func (z *zones) increase(t *testing.T, metric string) func() float64 {
	sum := func() (total float64) {
		for _, n := range z.Nodes {
			metrics, err := n.Metrics(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			total += metrics[metric]
		}
		return total
	}
	before := sum()
	return func() float64 { return sum() - before }
}

func (z *zones) produce(t *testing.T, name, rack string, keys bool) *clientTraffic {
	traffic := new(clientTraffic)
	client := z.ClientForTest(t, kgo.WithHooks(traffic), kgo.Rack(rack), kgo.RackAwarePartitioning(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	random := rand.New(rand.NewPCG(1, 1))
	records := make([]*kgo.Record, zoneRecords)
	for i := range records {
		const order = `{"order":%d,"customer":"c-%d","article":"%x","quantity":%d,"total":%.2f,"currency":"EUR","status":"confirmed"}`
		value := fmt.Appendf(nil, order, i, random.IntN(100_000), random.Uint32(), random.IntN(10), 500*random.Float64())
		records[i] = &kgo.Record{Topic: name, Value: value}
		if keys {
			records[i].Key = fmt.Append(nil, i)
		}
	}
	harness.Within(t, bound, func(ctx context.Context) error { return client.ProduceSync(ctx, records...).FirstErr() })
	return traffic
}

func (z *zones) consume(t *testing.T, name, rack string) *clientTraffic {
	// A leader redirects consumers only to followers that have caught up.
	poll.Until(t, bound, "all replicas have the same size", func() bool {
		dirs, err := z.admin.DescribeAllLogDirs(t.Context(), nil)
		return err == nil && dirs[1].Size() == dirs[2].Size() && dirs[1].Size() == dirs[3].Size()
	})
	traffic := new(clientTraffic)
	client := z.ClientForTest(t, kgo.WithHooks(traffic), kgo.Rack(rack), kgo.ConsumeTopics(name), kgo.FetchMaxWait(100*time.Millisecond))
	harness.Within(t, bound, func(ctx context.Context) error {
		for read := 0; read < zoneRecords; {
			fetches := client.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			read += fetches.NumRecords()
		}
		return nil
	})
	return traffic
}

// clientTraffic counts the bytes of a client's requests and responses, and those among them that cross zones.
type clientTraffic struct{ total, crossed atomic.Int64 }

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (c *clientTraffic) OnBrokerE2E(node kgo.BrokerMetadata, _ int16, exchange kgo.BrokerE2E) {
	bytes := int64(exchange.BytesWritten + exchange.BytesRead)
	c.total.Add(bytes)
	if node.NodeID != clientNode {
		c.crossed.Add(bytes)
	}
}
