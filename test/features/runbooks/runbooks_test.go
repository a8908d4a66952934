// Package runbooks runs the commands that the manual gives to operators, on servers that run as
// processes.
package runbooks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	docs  = "../../../docs/"
	bound = 2 * time.Minute // of every wait
)

var serverBinary string

func TestMain(m *testing.M) {
	os.Exit(harness.RunTests(m, func(bin string) { serverBinary = bin }, "chronik"))
}

// cluster is a cluster of three with an operator.
type cluster struct {
	*harness.Cluster
	t      *testing.T
	client *kgo.Client
}

func start(t *testing.T) *cluster {
	t.Helper()
	return startNodes(t, 3)
}

func startNodes(t *testing.T, nodes int, flags ...string) *cluster {
	t.Helper()
	flags = append(flags, "--wal-file-bytes", "32MiB", "--kafka-config", "offsets.topic.num.partitions=2",
		"--kafka-config", "transaction.state.log.num.partitions=2", "--kafka-config", "group.initial.rebalance.delay.ms=0",
		"--kafka-config", "log.cleaner.backoff.ms=50")
	c := harness.StartForTest(t, bound, serverBinary, nodes, flags...)
	k := &cluster{Cluster: c, t: t}
	k.connect()
	return k
}

func (c *cluster) connect(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl := c.ClientForTest(c.t, opts...)
	if len(opts) == 0 {
		c.client = cl
	}
	return cl
}

// section returns the commands of a page of the manual below a heading, by code block.
func section(t *testing.T, page, heading string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(docs + page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(text), "\n"+heading+"\n")
	if !found {
		t.Fatalf("%s has no heading %q", page, heading)
	}
	rest = regexp.MustCompile(`(?m)^#+ .*\n`).Split(regexp.MustCompile("(?ms)^ *```.*?^ *```$").ReplaceAllStringFunc(rest, func(code string) string {
		return strings.ReplaceAll(code, "\n#", "\n ") // a comment is no heading
	}), 2)[0]
	for _, m := range regexp.MustCompile("(?ms)^ *```sh\n(.*?)^ *```$").FindAllStringSubmatch(rest, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// inline returns the commands that stand in the text below a heading.
func inline(t *testing.T, page, heading string) (commands []string) {
	t.Helper()
	text, err := os.ReadFile(docs + page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(text), "\n"+heading+"\n")
	rest, _, _ = strings.Cut(rest, "\n#")
	for _, m := range regexp.MustCompile("`(chronik [^`]+)`").FindAllStringSubmatch(rest, -1) {
		commands = append(commands, m[1])
	}
	if !found || len(commands) == 0 {
		t.Fatalf("%s has no commands below %q", page, heading)
	}
	return commands
}

// shell runs commands as they stand in the manual, with the node's paths in place of a package's,
// and returns their output. sync does nothing, because it would wait for other tests' files.
func (c *cluster) shell(commands string, replace ...string) (out string, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), bound)
	defer cancel()
	script := "sync() { :; }\n" + strings.NewReplacer(replace...).Replace(commands)
	cmd := c.Command(ctx, "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = filepath.Dir(c.Nodes[0].Dir)
	cmd.Env = append(cmd.Env, "PATH="+filepath.Dir(serverBinary)+":"+os.Getenv("PATH"),
		"GZIP=-1") // the backups are made with tar, and compressing them well takes most of the time
	harness.KillGroupOnCancel(cmd)
	both, err := cmd.CombinedOutput()
	return string(both), err
}

func (c *cluster) must(commands string, replace ...string) string {
	c.t.Helper()
	out, err := c.shell(commands, replace...)
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return out
}

// on runs the manual's commands for one machine on a node. The harness carries out the systemctl
// commands.
func (c *cluster) on(n *harness.Node, commands string) {
	c.t.Helper()
	for line := range strings.Lines(commands) {
		line, _, _ = strings.Cut(line, "  #")
		switch line = strings.TrimSpace(line); line {
		case "":
		case "systemctl stop chronik":
			harness.Within(c.t, bound, n.Terminate)
		case "systemctl start chronik":
			harness.Check(c.t, n.Start())
		default:
			c.must(line, "/var/lib/chronik", n.Dir, "node-1", fmt.Sprintf("node-%d", n.ID))
		}
	}
}

func (c *cluster) ready(nodes ...*harness.Node) {
	c.t.Helper()
	for _, n := range nodes {
		harness.Within(c.t, bound, n.AwaitReady)
	}
}

// wipe empties the disk of a node that does not run.
func (c *cluster) wipe(n *harness.Node) {
	c.t.Helper()
	if err := errors.Join(os.RemoveAll(n.Dir), os.MkdirAll(n.Dir, 0o755)); err != nil {
		c.t.Fatal(err)
	}
}

// data has the committed records of each partition, and the committed offsets of groups.
type data map[string][]string

// read reads everything.
func (c *cluster) read() data {
	c.t.Helper()
	out := data{}
	for _, topic := range topics {
		// The file keeps the command's notes out of the records.
		c.must(fmt.Sprintf("chronik consume %s -e --isolation committed -f '%%p %%o %%k %%S %%v\\n' >consumed", topic))
		lines := c.must("cat consumed")
		out[topic] = slices.Sorted(strings.Lines(lines))
	}
	out["prices"] = latest(out["prices"])
	c.connect() // the client before may ask a coordinator that has been removed for good
	harness.Within(c.t, bound, func(ctx context.Context) error {
		offsets, err := kadm.NewClient(c.client).FetchOffsets(ctx, "shop")
		for err != nil && ctx.Err() == nil { // the group's coordinator may be about to change
			select {
			case <-ctx.Done():
			case <-time.After(50 * time.Millisecond):
			}
			offsets, err = kadm.NewClient(c.client).FetchOffsets(ctx, "shop")
		}
		offsets.Each(func(o kadm.OffsetResponse) {
			out["group"] = append(out["group"], fmt.Sprint(o.Topic, o.Partition, o.At%1e9)) // A restore skips offsets.
		})
		slices.Sort(out["group"])
		return err
	})
	return out
}

// latest returns the latest record of each key, since a compaction may come at any time.
func latest(lines []string) (out []string) {
	last, at := map[string]string{}, map[string]int{}
	for _, line := range lines {
		f := strings.Fields(line)
		if offset, err := strconv.Atoi(f[1]); err == nil && offset >= at[f[2]] {
			last[f[2]], at[f[2]] = line, offset
		}
	}
	return slices.Sorted(maps.Values(last))
}

func (d data) compare(t *testing.T, what string, want data) {
	t.Helper()
	for name := range want {
		if len(want[name]) == 0 {
			t.Errorf("%s: %s is empty before", what, name)
		}
		if !slices.Equal(d[name], want[name]) {
			t.Errorf("%s: %s has %d lines, want %d: %.300q, want %.300q", what, name, len(d[name]), len(want[name]), d[name], want[name])
		}
	}
}

var topics = []string{"orders", "prices", "transfers", "again", "busy"}

// fill writes data of several kinds: plain and compacted records, transactions, offsets of a group,
// a topic that was deleted and made again, and a partition that is so busy that the write-ahead log
// and the segments share its files.
func (c *cluster) fill() {
	c.t.Helper()
	c.must(`for t in orders transfers again busy; do chronik topic create $t -r 3 -p 2; done
		chronik topic create prices -r 3 -p 1 -c cleanup.policy=compact -c segment.bytes=1048576 -c min.cleanable.dirty.ratio=0.01
		seq 2000 | chronik produce orders
		seq 3000 | awk '{printf "k%d\t%01000d\n", $1 % 7, $1}' | chronik produce prices -K '\t'
		echo old | chronik produce again
		chronik topic delete again --execute
		chronik topic create again -r 3 -p 2
		echo new | chronik produce again
		chronik consume orders -g shop -n 700 >/dev/null`)
	c.write("busy", 0, strings.Repeat("x", 500_000), 60)
	txn := c.connect(kgo.TransactionalID("bank"), kgo.DefaultProduceTopic("transfers"))
	harness.Within(c.t, bound, func(ctx context.Context) error {
		for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
			err := txn.BeginTransaction()
			for j := range 10 {
				err = errors.Join(err, txn.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint("transfer ", i, j))).FirstErr())
			}
			if err := errors.Join(err, txn.EndTransaction(ctx, end)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (c *cluster) write(topic string, partition int32, value string, count int) {
	c.t.Helper()
	cl := c.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchMaxBytes(900_000))
	defer cl.Close()
	harness.Within(c.t, bound, func(ctx context.Context) error {
		all := make([]*kgo.Record, count)
		for i := range all {
			all[i] = &kgo.Record{Partition: partition, Value: []byte(value)}
		}
		return cl.ProduceSync(ctx, all...).FirstErr()
	})
}
