package guarantees

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/numbered"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/netfault"
)

var serverBinary string

func TestMain(m *testing.M) {
	os.Exit(harness.RunTests(m, func(bin string) { serverBinary = bin }))
}

// foreign has the addresses of a cluster that runs already, such as one of Apache Kafka. Its links
// can't be cut.
var foreign = os.Getenv("CHRONIK_PROMISES_BROKERS")

// cluster starts three nodes, each in a rack of its own, which serve clients directly and behind a
// load balancer.
func cluster(t *testing.T) ([]endpoint, *netfault.Network) {
	if foreign != "" {
		return []endpoint{{"many addresses", strings.Split(foreign, ",")}}, nil
	}
	c := harness.NewForTest(t, serverBinary, 3, "--kafka-config", "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector")
	t.Cleanup(c.Stop)
	front, err := harness.NewBalancer()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(front.Close)
	behind := harness.AddrsForTest(t, len(c.Nodes))
	for i, n := range c.Nodes {
		n.Use("", "--rack", fmt.Sprint("rack", n.ID),
			"--kafka-addr", fmt.Sprintf("%s?name=front&mode=one-address&advertised=%s", behind[i], front.Addr()))
	}
	links := c.LinksForTest(t)
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	front.Serve(behind)
	return []endpoint{{"many addresses", c.Brokers()}, {"one address", []string{front.Addr()}}}, links
}

// Clients of all kinds write and read while partitions move and change their leaders, and while
// another topic is deleted and created again. Each of them gets the records that Kafka promises.
// They write for some seconds, or for CHRONIK_TEST_DURATION.
func TestEveryClientGetsWhatKafkaPromises(t *testing.T) {
	long.Test(t)
	t.Parallel()
	endpoints, _ := cluster(t)
	play(t, endpoints, nil)
}

// The same holds while links between nodes fail one by one, many in one direction only.
func TestEveryClientGetsWhatKafkaPromisesWhileLinksFail(t *testing.T) {
	t.Parallel()
	if foreign != "" {
		return
	}
	long.Test(t)
	endpoints, links := cluster(t)
	play(t, endpoints, links)
}

// play has clients use a cluster through its endpoints. If links is not nil it cuts them meanwhile.
func play(t *testing.T, endpoints []endpoint, links *netfault.Network) {
	duration := testenv.Duration(long.Or(3*time.Second, 10*time.Second))
	ctx, cancel := context.WithTimeout(t.Context(), duration+3*time.Minute)
	defer cancel()
	cl, err := endpoints[0].client()
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	run := fmt.Sprint("promises-", time.Now().UnixNano())
	again := run + "-again"
	c, err := create(ctx, t, cl, run, "only life")
	if err != nil {
		t.Fatal(err)
	}
	c.start(ctx, writers(endpoints, run, links != nil), readers(endpoints, run))

	stop := make(chan struct{})
	var others sync.WaitGroup
	others.Go(func() {
		defer close(stop)
		for end := time.Now().Add(duration); time.Now().Before(end) || c.ledger.Count()[numbered.Aborted] == 0; {
			if pause(ctx) != nil {
				return
			}
		}
	})
	others.Go(func() {
		if moves, err := move(ctx, cl, rand.New(rand.NewPCG(1, 0)), stop, run, again); err != nil || moves == 0 {
			t.Errorf("%d moves, %v", moves, err)
		}
	})
	others.Go(func() {
		lives, err := recreate(ctx, t, cl, again, func() ([]writer, []reader) { return writers(endpoints, again, links != nil), readers(endpoints, again) }, stop)
		if t.Log(lives, "topics of the same name"); err != nil || lives < 2 {
			t.Errorf("%d topics of the same name, %v", lives, err)
		}
	})
	if links != nil {
		others.Go(func() {
			if cuts := cut(links, 3, rand.New(rand.NewPCG(2, 0)), stop); cuts == 0 {
				t.Error("no link was cut that was in use")
			}
		})
	}
	<-stop
	c.finish()
	others.Wait()
	n := c.ledger.Count()
	t.Logf("%d records acknowledged, %d aborted, %d unsure", n[numbered.Acknowledged], n[numbered.Aborted], n[numbered.Unsure])
	if n[numbered.Acknowledged] == 0 || n[numbered.Aborted] == 0 {
		t.Error("the test has checked nothing")
	}
}

// writers returns a writer of each kind for each endpoint. While links fail, a plain writer may get no
// answer, and can't know whether its record was written. With Kafka's brokers the same happens when
// a leader changes. In these cases plain writers repeat no record.
func writers(endpoints []endpoint, name string, linksFail bool) (out []writer) {
	plain := []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5)}
	gives := linksFail || foreign != ""
	if gives {
		plain = append(plain, kgo.RecordRetries(0))
	}
	for i, d := range endpoints {
		out = append(out, writer{endpoint: d, name: "idempotent"}, writer{endpoint: d, name: "plain", gives: gives, opts: plain},
			writer{endpoint: d, name: "transactional", transactional: true, opts: []kgo.Opt{kgo.TransactionalID(fmt.Sprint(name, i))}})
	}
	return out
}

func readers(endpoints []endpoint, name string) (out []reader) {
	for i, d := range endpoints {
		out = append(out, reader{endpoint: d, name: "reader"}, reader{endpoint: d, name: "reader of committed records", committed: true},
			reader{endpoint: d, name: "reader of the nearest replica", opts: []kgo.Opt{kgo.Rack("rack1")}},
			reader{endpoint: d, name: "member of a classic group", committed: true, group: fmt.Sprint(name, "-classic-", i)},
			reader{endpoint: d, name: "member of a consumer group", committed: true, group: fmt.Sprint(name, "-consumer-", i),
				opts: []kgo.Opt{kgo.ServerSideBalancer()}})
	}
	return out
}
