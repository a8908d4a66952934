package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
)

func (s tiered) lose(keys ...string) {
	for _, key := range keys {
		s.must(s.store.Delete(s.t.Context(), key))
	}
}

// acceptEmptyBucket starts the only node with --take-over.
func (s tiered) acceptEmptyBucket() {
	configure := s.w.Config.Configure
	s.w.Config.Configure = func(c *config.Node) {
		configure(c)
		c.Remote.TakeOver = true
	}
	s.Kill(1)
	s.must(s.Start(1))
	s.serves(1)
}

func TestAFileOutlivesAnObjectThatWasDeletedUnnoticed(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2, 3})
	s.upload(30)
	s.must(s.Run(3 * time.Second))
	s.lose(s.keys(remote.Records)[1])
	s.must(s.set("local.retention.bytes", "0"))
	s.must(s.Run(5 * time.Second))
	s.readsFrom(0)
	s.lists(partition.TimestampEarliestLocal, 30)
}

func TestALostBucketIsFilledAgainFromTheFiles(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.upload(60)
	s.lose(s.keys("")...)
	s.says("has used another bucket")
	s.must(s.set("local.retention.bytes", "0"))
	s.acceptEmptyBucket()
	s.must(s.Run(10 * time.Second))
	s.readsFrom(0)
	s.lists(partition.TimestampEarliestLocal, 60)
	s.says("Problems:[]")
}

func TestALostBucketCostsOnlyWhatTheLeaderLacks(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "25000")
	s.upload(60)
	_, p := s.leader()
	local := p.Tier().LocalStart()
	s.lose(s.keys("")...)
	s.acceptEmptyBucket()
	s.says(fmt.Sprintf("--before %d ", local))
	s.ask(&kmsg.DeleteRecordsRequest{TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: local}}}}}, 2)
	s.says("Problems:[]")
	s.must(s.set("local.retention.bytes", "0"))
	s.upload(1)
	s.lists(partition.TimestampEarliestLocal, 61)
	s.readsFrom(local)
}

func TestALostPageIsWrittenAgain(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "30000")
	s.upload(80)
	pages := s.keys(remote.Pages)
	s.lose(pages[len(pages)-1])
	s.must(s.order(remote.Order{Create: "b"}))
	s.says("State:done")
	s.must(s.set("local.retention.bytes", "0"))
	s.must(s.Run(5 * time.Second))
	s.lists(partition.TimestampEarliestLocal, 80)
	s.readsFrom(0)
}
