package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/test/support/harness"
)

// guarded is a cluster in one-address mode that enforces ACLs. Its user ann may use the topic
// "open" and the groups "ann-*", and nothing else.
type guarded struct {
	*cluster
	ports    []int // of each node's listener for users
	password string
	written  int // records in "open"
	stage    int
}

// TestPermissionsGoOnInProxyMode upgrades a cluster whose certificates, user and ACLs the
// previous release has made. Nodes of each release forward the user's requests to the other, and
// the commands of each release change her password.
func TestPermissionsGoOnInProxyMode(t *testing.T) {
	needsRolling(t)
	ports, err := freeport.Ports(3)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	ca := "--ca-dir=" + filepath.Join(dir, "ca")
	certs := func(n *harness.Node) string { return filepath.Join(dir, fmt.Sprint(n.ID)) }
	g := &guarded{ports: ports}
	g.cluster = newCluster(t, older, "--one-address", "--kafka-config", "super.users=User:ANONYMOUS")
	g.own = func(n *harness.Node) []string {
		return []string{"--certs-dir", certs(n), "--kafka-addr", "sasl_plaintext://" + g.addr(n)}
	}
	g.must(older, "", "cert", "ca", ca)
	for _, n := range g.Nodes {
		g.must(older, "", "cert", "node", fmt.Sprint(n.ID), "127.0.0.1", ca, "--out", certs(n))
	}
	g.startAll()
	for _, topic := range []string{"open", "secret"} {
		g.must(older, "", "topic", "create", topic, "-p", "3", "-r", "3")
	}
	g.must(older, "one\n", "produce", "secret")
	g.setPassword(older)
	g.must(older, "", "acl", "mode", "trial")
	g.must(older, "", "acl", "allow", "ann", "read,write", "--topic", "open")
	g.must(older, "", "acl", "allow", "ann", "read", "--group", "ann-*")
	g.must(older, "", "acl", "mode", "enforce")
	for i, n := range g.Nodes {
		g.stop(n, n.ID == 2)
		g.start(n, newer)
		g.must(newer, "", "cluster", "elect")
		g.setPassword([]*build{newer, older}[i%2])
		for _, n := range g.Nodes {
			g.check(n)
		}
	}
	g.healthy()
}

func (g *guarded) addr(n *harness.Node) string {
	return fmt.Sprintf("127.0.0.1:%d", g.ports[n.ID-1])
}

func (g *guarded) setPassword(b *build) {
	g.t.Helper()
	g.stage++
	g.password = fmt.Sprint("the password of stage ", g.stage)
	file := filepath.Join(g.t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(g.password), 0o600); err != nil {
		g.t.Fatal(err)
	}
	g.must(b, "", "user", "create", "ann", "--from", file)
}

// ann returns a client of the user that knows one node.
func (g *guarded) ann(n *harness.Node, opts ...kgo.Opt) *kgo.Client {
	g.t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(g.addr(n)), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.SASL(scram.Auth{User: "ann", Pass: g.password}.AsSha512Mechanism()))...)
	if err != nil {
		g.t.Fatal(err)
	}
	return cl
}

// check tries what the user may do, and what she may not do, through one node.
func (g *guarded) check(n *harness.Node) {
	g.t.Helper()
	through := fmt.Sprintf("%s: through node %d, ", g.versions(), n.ID)
	cl := g.ann(n, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	g.eventually(through+"ann logs in", cl.Ping)
	g.within(through+"ann writes", func(ctx context.Context) error {
		for p := range int32(3) {
			if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "open", Partition: p}).FirstErr(); err != nil {
				return err
			}
			g.written++
		}
		return nil
	})
	g.within(through+"ann is refused", func(ctx context.Context) error {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "secret"}).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			return fmt.Errorf("a record for secret: %v", err)
		}
		if _, err := kadm.NewClient(cl).FetchOffsets(ctx, "others"); !errors.Is(err, kerr.GroupAuthorizationFailed) && !errors.As(err, new(*kadm.AuthError)) {
			return fmt.Errorf("the offsets of another group: %v", err)
		}
		return nil
	})
	// The coordinator, and not the client, finds the topics of a pattern in the consumer protocol.
	group := fmt.Sprintf("ann-%d-%d", g.stage, n.ID)
	member := g.ann(n, kgo.ConsumerGroup(group), kgo.ConsumeRegex(), kgo.ConsumeTopics("open|secret"), kgo.DisableAutoCommit(),
		kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer())
	defer member.Close()
	g.within(through+"ann's group reads and commits", func(ctx context.Context) error {
		for read := 0; read < g.written; {
			fetches := member.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}
			read += fetches.NumRecords()
		}
		return member.CommitUncommittedOffsets(ctx)
	})
	g.within(through+"ann's group has her topic alone", func(ctx context.Context) error {
		admin := g.ask(n)
		defer admin.Close()
		groups, err := kadm.NewClient(admin).DescribeConsumerGroups(ctx, group)
		if err = errors.Join(err, groups.Error()); err != nil {
			return err
		}
		described := groups[group]
		if topics := described.AssignedPartitions().Topics(); !slices.Equal(topics, []string{"open"}) {
			return fmt.Errorf("it has %q", topics)
		}
		return nil
	})
}
