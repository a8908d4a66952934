//go:build unix

package inspect_test

import (
	"crypto/rand"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// produceLarge adds a record to the topic t that is too large for the buffer. It takes the earlier ones to the segment.
func produceLarge(t *testing.T) {
	t.Helper()
	var value strings.Builder
	for value.Len() < 100<<10 {
		value.WriteString(rand.Text())
	}
	must(t, value.String()+"\n", "produce", "t")
}

// withDamagedLog returns the data directory of a crashed node. One record of the topic t has
// changed in the write-ahead log and in the segment.
func withDamagedLog(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	for _, v := range []string{"first", "second", "third"} {
		must(t, v+"\n", "produce", "t")
	}
	produceLarge(t)
	crashed := asKilled(t, dir)
	closeLeft(t, n)
	for name, content := range contentOf(t, crashed) {
		if at := strings.Index(content, "second"); at >= 0 {
			flip(t, name, int64(at))
		}
	}
	return crashed
}

// An empty list would say that no transaction is open in the partition.
func TestAReplicaWithADamagedLogDescribesNoProducers(t *testing.T) {
	n := openLeft(t, withDamagedLog(t))
	defer closeLeft(t, n)
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	req := kmsg.NewPtrDescribeProducersRequest()
	req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("%+v", p)
	}
}

// A start leaves the files of a replica with a damaged log as they are.
func TestVerifyPromisesNoRecoveryFromADamagedLog(t *testing.T) {
	dir := withDamagedLog(t)
	code, out, _ := chronik(t, "", "log", "verify", dir)
	if code != 1 || strings.Contains(out, "next start") || strings.Contains(out, "ok       t-0") || !strings.Contains(out, "DAMAGED  t-0") {
		t.Errorf("code %d\n%s", code, out)
	}
}

// The manual has the operator of an only replica with a damaged log restart the node, and then save
// the records with the dump. So that start must not cut off the records behind the checkpoint.
func TestAStartKeepsTheRecordsOfADamagedLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	for _, v := range []string{"first", "second", "third"} {
		must(t, v+"\n", "produce", "t")
	}
	produceLarge(t)
	must(t, "buffered\n", "produce", "t")
	crashed := asKilled(t, dir)
	closeLeft(t, n)
	for name, content := range contentOf(t, filepath.Join(crashed, "wal")) {
		if at := strings.Index(content, "second"); at >= 0 {
			flip(t, name, int64(at))
		}
	}
	for starts := 1; starts <= 2; starts++ {
		closeLeft(t, openLeft(t, crashed))
		if out := must(t, "", "log", "dump", filepath.Join(crashed, "topics", "t")); strings.Count(out, `value "`) != 5 {
			t.Fatalf("after start %d:\n%s", starts, out)
		}
	}
}

// A busy partition's segment is a file of the write-ahead log too, so one changed bit damages both.
// Neither the start nor the dump may take it for the torn end of the segment.
func TestAStartKeepsTheRecordsBehindDamageInAnExtent(t *testing.T) {
	long.TestOrRace(t)
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "flushed\n", "produce", "t")
	closeLeft(t, n)
	n = openLeft(t, dir)
	poll.NoError(t, bound, func() error {
		must(t, strings.Repeat(strings.Repeat("x", 600_000)+"\n", 8), "produce", "t")
		if extents, _ := filepath.Glob(filepath.Join(dir, "wal", "*.lane")); len(extents) == 0 {
			return errors.New("no extent")
		}
		return nil
	})
	for _, v := range []string{"first", "second", "third", "fourth"} {
		must(t, v+"\n", "produce", "t")
	}
	crashed := asKilled(t, dir)
	closeLeft(t, n)
	for name, content := range contentOf(t, crashed) { // the copy has a file for each name
		if at := strings.Index(content, "second"); at >= 0 {
			flip(t, name, int64(at))
		}
	}
	for starts := range 3 {
		if starts > 0 {
			closeLeft(t, openLeft(t, crashed))
		}
		out := must(t, "", "log", "dump", filepath.Join(crashed, "topics", "t"))
		for _, want := range []string{`"flushed"`, `"first"`, "DAMAGED", `"third"`, `"fourth"`} {
			if !strings.Contains(out, want) {
				t.Errorf("after %d starts the dump lacks %s", starts, want)
			}
		}
	}
}
