package cli

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clientOf(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestTheSearchForHangingTransactionsNeedsNoReadOnInternalTopics(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	single(t, func(cfg *config.Node) {
		cfg.KafkaAddr, cfg.BootstrapUserFile = "sasl_plaintext://127.0.0.1:0", file("admins", "admin:open sesame")
	})
	t.Setenv(session.UserVariable, "admin")
	t.Setenv(session.PasswordVariable, file("admin", "open sesame"))
	must(t, "", "topic", "create", "t")
	must(t, "", "group", "seek", "g", "--topic", "t", "--to", "start", "--execute")
	password := strings.TrimSpace(must(t, "", "user", "create", "watch"))
	must(t, "", "acl", "mode", "enforce")
	must(t, "", "acl", "allow", "watch", "describe", "--topic", "*", "--transactional-id", "*")
	must(t, "", "acl", "allow", "watch", "read", "--topic", "t")
	// To this user, a transaction whose id is hidden looks like one that hangs.
	must(t, "", "acl", "deny", "watch", "describe", "--transactional-id", "hidden")
	admin := kgo.SASL(scram.Auth{User: "admin", Pass: "open sesame"}.AsSha512Mechanism())
	beginOld(t, clientOf(t, os.Getenv(session.BrokersVariable), admin, kgo.TransactionalID("hidden"), kgo.TransactionTimeout(10*time.Minute)))

	t.Setenv(session.UserVariable, "watch")
	t.Setenv(session.PasswordVariable, file("watch", password))
	var code int
	var out, errs string
	for late := time.Now().Add(bound); time.Now().Before(late); time.Sleep(50 * time.Millisecond) {
		if code, out, errs = chronik(t, "", "txn", "find-hanging"); code == 0 || !strings.Contains(errs, "COORDINATOR_") {
			break // The coordinators have loaded.
		}
	}
	if code != 0 || !strings.Contains(out, "\nt ") || !strings.Contains(errs, "note: "+metadata.OffsetsTopic) {
		t.Errorf("code %d, %s%.200s", code, out, errs)
	}
	if code, _, _ := chronik(t, "", "txn", "find-hanging", "--topic", metadata.OffsetsTopic); code == 0 {
		t.Error("a topic that was named is left out")
	}
}

// No node lists the transactions of a partition of __transaction_state that has no leader. They
// go on when it has one again.
func TestATransactionWhoseCoordinatorIsDownDoesNotHang(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	nodes := nodetest.Start(t, 3, nil, func(cfg *config.Node) {
		cfg.Kafka = map[string]string{"transaction.state.log.num.partitions": "1", "transaction.state.log.replication.factor": "1"}
	})
	reach(t, nodes[0].KafkaAddr())
	must(t, "", "topic", "create", "t", "-p", "1", "-r", "3")
	producer := clientOf(t, nodes[0].KafkaAddr(), kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute))
	beginOld(t, producer)
	coordinator := kadm.NewClient(producer).FindTxnCoordinators(t.Context(), "writer")["writer"]
	if err := coordinator.Err; err != nil {
		t.Fatal(err)
	}
	if err := nodes[coordinator.NodeID-1].Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	c := clientOf(t, nodes[coordinator.NodeID%3].KafkaAddr(), kgo.RequestRetries(0), kgo.MetadataMinAge(10*time.Millisecond))
	s := &client.Cluster{Client: c, Admin: kadm.NewClient(c)}
	for late := time.Now().Add(bound); ; time.Sleep(50 * time.Millisecond) {
		m, err := s.Admin.Metadata(t.Context(), "t")
		if err == nil && !slices.Contains(m.Brokers.NodeIDs(), coordinator.NodeID) {
			var found []client.OpenTransaction
			if found, err = s.Hanging(t.Context(), []string{"t"}, time.Minute); err == nil {
				t.Fatalf("the search succeeds, and finds %+v", found)
			}
			if strings.Contains(err.Error(), metadata.TransactionTopic) {
				return
			}
		}
		if time.Now().After(late) {
			t.Fatalf("brokers %v, error %v", m.Brokers.NodeIDs(), err)
		}
	}
}

func TestATransactionIsAbortedWhereTimeoutsMustBeShort(t *testing.T) {
	single(t, func(cfg *config.Node) { cfg.Kafka["transaction.max.timeout.ms"] = "59000" })
	must(t, "", "topic", "create", "t")
	producer := begin(t, "writer", "open")
	must(t, "", "txn", "abort", "writer", "--execute")
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
		t.Errorf("the commit: %v", err)
	}
}

func TestAGroupIsNotMovedBackByAHugeStepForward(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "one\n", "produce", "t")
	must(t, "", "group", "seek", "g", "--topic", "t", "--to", "end", "--execute")
	if code, out, errs := chronik(t, "", "group", "seek", "g", "--by", "9223372036854775807"); code == 0 || !strings.Contains(errs, "beyond the end") {
		t.Errorf("code %d, %s%s", code, out, errs)
	}
}
