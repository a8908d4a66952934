package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/group/streams"
	"github.com/chronik-go/chronik/internal/metadata"
)

// A group that waits for its first target is small, and its tasks come later.
func TestNewStreamsGroupsLeaveTheReserveToRunningApplications(t *testing.T) {
	const limit = 2 << 20
	topics := &catalog{}
	topics.set(map[string]int{"t": 20, "p1000": 1000, "p100": 100, "p10": 10, "p1": 1})
	w := newWorld(t, 1, func(cfg *Config) {
		cfg.Image, cfg.Limits.Bytes = func() *metadata.Image { return topics.img }, limit
		cfg.Streams = func(string) streams.Settings {
			return streams.Settings{SessionTimeout: time.Minute, InitialDelay: 3 * time.Second, MaxSize: 10}
		}
	})
	var offsets []CommitPartition
	for p := range int32(20) {
		offsets = append(offsets, CommitPartition{Topic: "t", Partition: p})
	}
	w.commit(CommitRequest{Generation: -1, Partitions: offsets}).ok()
	transact := func(producer int64) error {
		_, err := w.commitTransactional(TxnCommitRequest{Group: "g", Generation: -1, TransactionalID: "x", ProducerID: producer, Version: 5, Partitions: offsets}).get()
		return err
	}
	if err := transact(1); err != nil {
		t.Fatal(err)
	}
	w.end(1, 1, true).ok()
	for epoch := range int32(2) {
		for _, topic := range []string{"p1000", "p100", "p10", "p1"} {
			for i := range 15 {
				r := &kmsg.StreamsGroupHeartbeatRequest{Group: fmt.Sprint(topic, "-", i), MemberID: "m", MemberEpoch: epoch}
				if none := []kmsg.TaskIDs{}; epoch == 0 {
					r.ActiveTasks, r.StandbyTasks, r.WarmupTasks = none, none, none
					r.Topology = &streams.Topology{Subtopologies: []streams.Subtopology{{SourceTopics: []string{topic}}}}
				}
				w.lead().StreamsHeartbeat(streams.Heartbeat{StreamsGroupHeartbeatRequest: r}, func(streams.Answer, error) {})
			}
		}
		w.clock.Advance(3 * time.Second)
	}
	if err := transact(2); err != nil {
		t.Fatalf("with %d bytes in use and a limit of %d, another group can't replace its offsets: %v", w.lead().Memory(), limit, err)
	}
}
