package console

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	uiclient "github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/ui/console"
)

const (
	longGroup = "payments-settlement-reconciliation-service-prod-eu-central-1"
	longUser  = "service-account-payments-settlement-reconciliation"
)

// longTopics has the partitions of each topic.
var longTopics = map[string]int32{
	"payments.prod.eu-central-1.card-authorizations.enriched.v2":                          24,
	"payments-settlement-KSTREAM-AGGREGATE-STATE-STORE-0000000014-repartition":            12,
	"debezium.payments-postgres-primary.public.merchant_settlement_accounts_history_2026": 6,
}

// companyCluster has names as long as companies make them. longGroup has three members, and lags in all partitions.
func companyCluster(t *testing.T) *node.Node {
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	withLogin := fmt.Sprint("127.0.0.1:", ports[0])

	n := nodetest.Start(t, 1, func(n *node.Node) node.Console { return console.New(n) }, func(c *config.Node) {
		c.KafkaAddr = "127.0.0.1:0,sasl_plaintext://" + withLogin + "?name=login"
		c.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "0"}
	})[0]
	cl := client(t, n)
	admin := kadm.NewClient(cl)
	c := &uiclient.Cluster{Client: cl, Admin: admin, Timeout: bound, Note: func(string) {}}
	if err := c.SetPassword(t.Context(), longUser, "correct horse"); err != nil {
		t.Fatal(err)
	}

	connect := func(id string, opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(withLogin), kgo.ClientID(id),
			kgo.SASL(scram.Auth{User: longUser, Pass: "correct horse"}.AsSha512Mechanism()),
			kgo.SoftwareNameAndVersion("confluent-kafka-python", "2.12.2-rdkafka-2.12.1"))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		return cl
	}

	var topics []string
	var records []*kgo.Record
	offsets := kadm.Offsets{}
	for name, partitions := range longTopics {
		if _, err := admin.CreateTopic(t.Context(), partitions, 1, nil, name); err != nil {
			t.Fatal(err)
		}
		topics = append(topics, name)

		for p := range partitions {
			offsets.AddOffset(name, p, 1, -1)
			for i := range 40 + p*p*3 {
				at := time.Now().Add(time.Duration(i-p*p*3-40) * time.Second)
				records = append(records, &kgo.Record{Topic: name, Partition: p, Timestamp: at, Value: make([]byte, 200)})
			}
		}
	}
	write(t, connect("payments-card-authorization-gateway-7d9f8b6c5d-x2kqp-producer-1", kgo.RecordPartitioner(kgo.ManualPartitioner())), records...)

	for i, group := range []string{longGroup, "connect-snowflake-sink-payments-card-authorizations", "fraud-detection-flink-sql-prod"} {
		if err := admin.CommitAllOffsets(t.Context(), group, offsets); err != nil {
			t.Fatal(err)
		}
		delete(offsets, topics[i])
	}

	for i := range 3 {
		connect(fmt.Sprintf("payments-settlement-3f2a9c1e-7b4d-4e8a-9c6f-1d2e3f4a5b6c-StreamThread-%d-consumer", i+1),
			kgo.ConsumerGroup(longGroup), kgo.ConsumeTopics(topics...), kgo.DisableAutoCommit(), kgo.HeartbeatInterval(200*time.Millisecond))
	}
	return n
}

// lookWhole is look for the whole height of a page.
func (p *tab) lookWhole(t *testing.T, name string, width int) {
	t.Helper()
	dir := os.Getenv("CHRONIK_STEPS")
	if dir == "" {
		return
	}

	height := int(p.eval(t, "document.documentElement.scrollHeight").(float64))
	p.must(t, p.call(p.session, "Emulation.setDeviceMetricsOverride", obj{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 640}, nil))
	p.picture(t, filepath.Join(dir, name+".png"), width, height)
	p.must(t, p.call(p.session, "Emulation.setDeviceMetricsOverride", obj{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 640}, nil))
}

func TestLongNamesKeepRowsShort(t *testing.T) {
	if !wanted() {
		return
	}
	root := "http://" + companyCluster(t).AdminAddr()
	b := startBrowser(t)

	pages := []struct {
		name, path, shows string
		rows              string // the selector of the rows, which have at most this many lines on a wide screen
		lines             int
	}{
		{"group", "/group?name=" + longGroup, "Reading · 3 members", ".lags tbody tr", 1},
		{"overview", "/", longGroup, "section tbody tr", 1},
		{"clients", "/clients", "StreamThread-3", ".clients tbody tr", 2},
		{"topic-clients", "/topic/clients?name=payments.prod.eu-central-1.card-authorizations.enriched.v2", longUser, "tbody tr", 2},
	}
	for _, width := range []int{1280, 400} {
		for scheme, dark := range map[string]bool{"light": false, "dark": true} {
			p := b.axeTab(t, width, dark)
			for _, page := range pages {
				p.open(t, root+page.path)
				p.until(t, fmt.Sprintf(`document.body.textContent.includes(%q)`, page.shows))
				p.lookWhole(t, fmt.Sprint(page.name, "-", width, "-", scheme), width)
				p.inspect(t, page.name, width)

				const line, padding = 20, 12
				tallest := p.eval(t, fmt.Sprintf(`Math.max(0, ...[...document.querySelectorAll(%q)].map((row) => row.offsetHeight))`, page.rows)).(float64)
				if tallest == 0 || width == 1280 && int(tallest) > page.lines*line+padding+1 {
					t.Errorf("%s at %d pixels has a row of %v pixels", page.name, width, tallest)
				}
				if scrolls := p.eval(t, `[...document.querySelectorAll(".scroll")].some((e) => e.scrollWidth > e.clientWidth)`); scrolls == true {
					t.Errorf("%s at %d pixels has a table that does not fit", page.name, width)
				}
			}
		}
	}
}
