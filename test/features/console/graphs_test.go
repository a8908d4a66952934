//go:build unix

package console

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/history"
)

// used returns the processor time of this process.
func used() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// TestBudgetOfGraphs prints what an hour of history costs a node with CHRONIK_CONSOLE_TOPICS
// partitions, in topics of ten. Each partition has a record, and a group's offset.
func TestBudgetOfGraphs(t *testing.T) {
	partitions, _ := strconv.Atoi(os.Getenv("CHRONIK_CONSOLE_TOPICS"))
	if partitions == 0 {
		return
	}
	n := nodes(t, 1)[0]
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	var records []*kgo.Record
	for i := range partitions / 10 {
		name, offsets := fmt.Sprint("events-", i), kadm.Offsets{}
		for p := range int32(10) {
			records = append(records, &kgo.Record{Topic: name, Partition: p})
			offsets.AddOffset(name, p, 0, -1)
		}
		_, err := admin.CreateTopic(t.Context(), 10, 1, nil, name)
		if err = cmp.Or(err, admin.CommitAllOffsets(t.Context(), name, offsets)); err != nil {
			t.Fatal(err)
		}
	}
	write(t, cl, records...)
	before, now := used(), time.Now()
	for i := range history.Points {
		node.RecordHistory(n, now.Add(time.Duration(i)*history.Step))
	}
	cost := used() - before
	t.Logf("a sample takes %v of processor time: %.3f%% of a core", cost/time.Duration(history.Points), 100*cost.Hours())
}
