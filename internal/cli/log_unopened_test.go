package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// withDamagedLog returns the data directory of a crashed node. One record of the topic t has
// changed in the write-ahead log and in the segment.
func withDamagedLog(t *testing.T) string {
	t.Helper()
	dir, crashed := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	for _, v := range []string{"first", "second", "third"} {
		must(t, v+"\n", "produce", "t")
	}
	eventually(t, func() error { // a file may be renamed during the copy
		return errors.Join(os.RemoveAll(crashed), os.CopyFS(crashed, os.DirFS(dir)))
	})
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
