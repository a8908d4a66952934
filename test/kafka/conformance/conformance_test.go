package conformance

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// chronik starts three nodes in this process, with the same settings as the recorded Kafka brokers.
func chronik(t *testing.T, election time.Duration, edit ...func(*config.Node)) []*node.Node {
	t.Helper()
	return chroniks(t, 3, election, edit...)
}

func chroniks(t *testing.T, count int, election time.Duration, edit ...func(*config.Node)) []*node.Node {
	t.Helper()
	return nodetest.Start(t, count, nil, func(cfg *config.Node) {
		cfg.NumPartitions, cfg.AutoCreateTopics = 6, false
		// The answers depend on who leads, so a busy machine must not cause elections. The tick
		// stays short, because the leaders of a new topic are elected on a tick.
		cfg.Limits.ElectionTimeout, cfg.Limits.HeartbeatInterval = election, config.DefaultElectionTimeout/10
		cfg.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "0", "offsets.topic.replication.factor": "3",
			"transaction.state.log.replication.factor": "3",
			"log.segment.delete.delay.ms":              "500", "min.insync.replicas": "2", "group.share.min.record.lock.duration.ms": "1000"}
		for _, e := range edit {
			e(cfg)
		}
	})
}

func closeNode(n *node.Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return n.Close(ctx)
}

// Chronik must answer as Kafka does, field by field, except for the differences in allowed.go.
func TestAnswersAreKafkas(t *testing.T) {
	long.Test(t)
	t.Parallel()
	// No node fails, so the election timeout may be long. But if a message is lost while a
	// leadership is handed over, raft waits for this time before it tries again.
	c, err := connect(chronik(t, patience/4)[0].KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	ours := advertised(t, c)
	withinKafkas(t, ours)
	for _, a := range apis() {
		if _, ok := ours[a.key]; !ok {
			t.Errorf("%s is in the script, but not advertised", kmsg.NameForKey(a.key))
		}
	}
	answersAre(t, c, apis(), "testdata", allowed)
}

// While one of three brokers is stopped, the others must answer as Kafka's do, except for the
// differences in allowed_outage.go.
func TestAnswersAreKafkasInAnOutage(t *testing.T) {
	long.Test(t)
	t.Parallel()
	nodes := chronik(t, 10*time.Second) // long enough that a busy machine causes no elections
	c, err := connect(nodes[0].KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	if err := c.outage(func(id int32) error { return closeNode(nodes[id-1]) }); err != nil {
		t.Fatal(err)
	}
	c.leaderless(outPair) // one of two replicas is not a majority; its leader notices that after an election timeout
	answersAre(t, c, outageAPIs(), filepath.Join("testdata", "outage"), allowedInOutage)
}

// The same with processes, of which one is killed. "make suite NAME=conformance" runs this test.
func TestAnswersAreKafkasWhenABrokerIsKilled(t *testing.T) {
	if os.Getenv("CHRONIK_CONFORMANCE") != "all" {
		t.Skip("CHRONIK_CONFORMANCE=all is not set")
	}
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	dir := t.TempDir()
	bin, err := harness.Build(ctx, dir)
	if err != nil {
		t.Fatal(err)
	}
	nodes, err := harness.New(bin, dir, 3, "--num-partitions", "6", "--auto-create-topics=false", "--election-timeout", "5s", "--heartbeat-interval", "100ms",
		"--kafka-config", "group.initial.rebalance.delay.ms=0", "--kafka-config", "offsets.topic.replication.factor=3",
		"--kafka-config", "log.segment.delete.delay.ms=500", "--kafka-config", "min.insync.replicas=2")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nodes.Stop)
	if err := nodes.Start(ctx); err != nil {
		t.Fatal(err)
	}
	c, err := connect(nodes.Brokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	if err := c.outage(func(id int32) error { nodes.Node(id).Kill(); return nil }); err != nil {
		t.Fatal(err)
	}
	c.leaderless(outPair) // one of two replicas is not a majority; its leader notices that after an election timeout
	answersAre(t, c, outageAPIs(), filepath.Join("testdata", "outage"), allowedInOutage)
}

// answersAre runs a script and compares the answers with the recorded ones.
func answersAre(t *testing.T, c *cluster, script []api, dir string, allowed []allowance) {
	t.Helper()
	some := os.Getenv("CHRONIK_CONFORMANCE") != "all"
	used := make([]bool, len(allowed))
	for _, a := range script {
		t.Run(kmsg.NameForKey(a.key), func(t *testing.T) {
			kafka, err := load(file(dir, a.key))
			if err != nil {
				t.Fatal(err)
			}
			// A plain go test plays only the latest version. DeleteGroups is an exception: its
			// first version deletes the group without a name, and the later ones must not find it.
			if some && a.key != kmsg.DeleteGroups.Int16() {
				a.min = long.Or(a.max, a.min)
			}
			answers, err := a.play(c, some)
			if err != nil {
				t.Fatal(err)
			}
			if !some && len(answers) != len(kafka) {
				t.Errorf("%d answers, %d are recorded: make suite NAME=conformance records them again", len(answers), len(kafka))
			}
			shown := map[string]int{}
			for step, answer := range answers {
				want, ok := kafka[step]
				if !ok {
					t.Errorf("%q is not recorded: make suite NAME=conformance records it", step)
					continue
				}
				compare("", want, asJSON(answer), func(path string, k, o tree) {
					d := difference{a.key, step, path, k, o}
					for i := range allowed {
						if allowed[i].covers(d) {
							used[i] = true
							return
						}
					}
					kind := fmt.Sprint(path, short(k), short(o), strings.SplitN(step, ": ", 2)[1])
					if shown[kind]++; shown[kind] <= 1 {
						t.Error(d)
					}
				})
			}
			for kind, n := range shown {
				if n > 1 {
					t.Logf("%d more like: %s", n-1, kind)
				}
			}
		})
	}
	for i, u := range used {
		if !u && !t.Failed() {
			t.Errorf("an allowed difference no longer occurs, remove it: %s", allowed[i].reason)
		}
	}
}

// withinKafkas checks that Kafka has every API and version that Chronik advertises.
func withinKafkas(t *testing.T, ours map[int16][2]int16) {
	t.Helper()
	recorded, err := load(file("testdata", 18))
	if err != nil {
		t.Fatal(err)
	}
	kafka := map[string]map[string]any{}
	for _, k := range recorded["asked, v4: well"].(map[string]any)["ApiKeys"].([]any) {
		m := k.(map[string]any)
		kafka[m["ApiKey"].(string)] = m
	}
	for key, r := range ours {
		k := kafka[fmt.Sprint(key)]
		if k == nil {
			t.Errorf("%s is advertised, but Kafka does not have it", kmsg.NameForKey(key))
			continue
		}
		lo, _ := strconv.Atoi(k["MinVersion"].(string))
		hi, _ := strconv.Atoi(k["MaxVersion"].(string))
		if int(r[0]) < lo || int(r[1]) > hi {
			t.Errorf("%s: %d–%d are advertised, Kafka has %d–%d", kmsg.NameForKey(key), r[0], r[1], lo, hi)
		}
	}
}

// advertised returns the advertised versions of each API, and checks that the script covers them.
func advertised(t *testing.T, c *cluster) map[int16][2]int16 {
	t.Helper()
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 3, "conformance", "1"
	out := map[int16][2]int16{}
	for _, k := range c.must(1, req).(*kmsg.ApiVersionsResponse).ApiKeys {
		out[k.ApiKey] = [2]int16{k.MinVersion, k.MaxVersion}
	}
	script := map[int16]api{}
	for _, a := range apis() {
		script[a.key] = a
	}
	for key, r := range out {
		a, ok := script[key]
		switch {
		case !ok:
			t.Errorf("%s is advertised, but not in the script", kmsg.NameForKey(key))
		case r[1] != a.max || r[0] != a.min && key != 0:
			t.Errorf("%s: %d–%d are advertised, the script has %d–%d", kmsg.NameForKey(key), r[0], r[1], a.min, a.max)
		}
	}
	return out
}

func TestComparisonFindsWhatDiffers(t *testing.T) {
	a := asJSON(map[string]any{"x": []any{map[string]any{"code": 1, "name": nil}}, "y": "same"})
	b := asJSON(map[string]any{"x": []any{map[string]any{"code": 2, "name": nil}}, "y": "same"})
	var got []string
	find := func(path string, k, o tree) { got = append(got, fmt.Sprint(path, k, o)) }
	compare("", a, a, find)
	compare("", a, b, find)
	compare("", a, asJSON(map[string]any{"x": []any{}, "y": 5}), find)
	if fmt.Sprint(got) != "[x.code1 2 x[map[code:1 name:<nil>]] [] ysame5]" {
		t.Error(got)
	}
}
