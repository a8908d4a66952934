package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func (s tiered) lose(keys ...string) {
	for _, key := range keys {
		s.must(s.store.Delete(s.t.Context(), key))
	}
}

func (s tiered) trim(before int64) {
	s.ask(&kmsg.DeleteRecordsRequest{
		TimeoutMillis: 1000,
		Topics:        []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: before}}}},
	}, 2)
}

// backUp makes the cluster's first backup.
func (s tiered) backUp(name string) {
	s.t.Helper()
	s.must(s.execute(adminapi.BucketCommand{Create: name}))
	s.says("State:done")
}

// loseSecondObject returns the entry of the object that it has deleted.
func (s tiered) loseSecondObject() objformat.Object {
	key := s.keys(objformat.Records)[1]
	s.lose(key)
	o, _ := objformat.ParseName(key[strings.Index(key, objformat.Records):])
	return o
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
	s.lose(s.keys(objformat.Records)[1])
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
	s.trim(local)
	s.says("Problems:[]")
	s.must(s.set("local.retention.bytes", "0"))
	s.upload(1)
	s.lists(partition.TimestampEarliestLocal, 61)
	s.readsFrom(local)
}

func TestALostPageIsWrittenAgain(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "30000")
	s.upload(80)
	pages := s.keys(objformat.Pages)
	s.lose(pages[len(pages)-1])
	s.must(s.execute(adminapi.BucketCommand{Create: "b"}))
	s.says("State:done")
	s.must(s.set("local.retention.bytes", "0"))
	s.must(s.Run(5 * time.Second))
	s.lists(partition.TimestampEarliestLocal, 80)
	s.readsFrom(0)
}

func TestAReaderHasALossReportedWithThePriceOfItsRemedy(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "0")
	s.upload(30)
	s.must(s.Run(3 * time.Second))
	o := s.loseSecondObject()
	_, _ = s.fetch(o.From)
	s.must(s.Run(time.Second))
	for _, want := range []string{fmt.Sprintf("%d of the offsets %d to %d", o.To-o.From, o.From, o.To-1), fmt.Sprintf("intact records at %d earlier", o.From)} {
		if got := fmt.Sprint(s.status().Problems); !strings.Contains(got, want) {
			t.Errorf("%s lacks %q", got, want)
		}
	}
}

func TestARestoreServesTheRecordsAroundAMissingObject(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "0")
	s.must(s.Topic("other", 1, 1, ""))
	s.upload(30)
	s.backUp("b")
	s.ask(&kmsg.DeleteTopicsRequest{TimeoutMillis: 1000, TopicNames: []string{"t"}}, 4)
	key := s.keys(objformat.Records)[1]
	data := s.store.Objects[key]
	o := s.loseSecondObject()
	s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: "b"}))
	s.must(s.Run(3 * time.Second))
	s.says(fmt.Sprintf("--before %d ", o.To))
	first, _ := s.fetch(0)
	if _, err := s.fetch(o.From); first != 0 || err != kerr.KafkaStorageError {
		t.Errorf("the first record is %d, and a lost one gives %v", first, err)
	}
	s.readsFrom(o.To)

	s.must(s.store.Put(t.Context(), key, data))
	s.must(s.Run(10 * time.Second))
	s.says("restore it again")
	s.ask(&kmsg.DeleteTopicsRequest{TimeoutMillis: 1000, TopicNames: []string{"t"}}, 4)
	s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: "b"}))
	s.must(s.Run(3 * time.Second))
	s.readsFrom(0)
}

func TestABackupKeepsItsObjectsWithoutItsPin(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.upload(10)
	s.backUp("b")
	had := s.keys(objformat.Records)
	s.lose(s.keys(objformat.Pins)...)
	s.trim(10)
	s.says("backup b has lost its object")
	if s.must(s.Run(10 * time.Second)); !slices.Equal(had, s.keys(objformat.Records)) {
		t.Errorf("the bucket had %v, and has %v", had, s.keys(objformat.Records))
	}
	s.must(s.execute(adminapi.BucketCommand{Delete: "b"}))
	s.empties(objformat.Records)
}
