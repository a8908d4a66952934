package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// untier makes t an ordinary topic.
func (s tiered) untier() {
	s.must(s.set(config.RemoteEnable, "false", "remote.log.delete.on.disable", "true"))
}

func isCut(p *partition.Partition) bool {
	_, cut := p.Tier().Cut()
	return cut != nil
}

// reachMoment begins the backup b, and returns as soon as a leader has made its cut.
func (s tiered) reachMoment(p *partition.Partition) {
	s.t.Helper()
	s.must(objformat.Put(s.t.Context(), s.store, objformat.Backup{Name: "b", Began: s.w.Clock.Now()}.Key(objformat.Begun), nil))
	for end := s.w.Clock.Now().Add(time.Minute); !isCut(p); s.must(s.Run(ms / 10)) { // await looks too seldom.
		if s.w.Clock.Now().After(end) {
			s.t.Fatal("no cut is made")
		}
	}
}

// beforePins makes the backup b, and calls meanwhile between its moment and its pins.
func (s tiered) beforePins(p *partition.Partition, meanwhile func()) {
	s.t.Helper()
	s.reachMoment(p)
	s.store.Refusal = objstore.ErrRefused
	s.must(s.Run(200 * ms))
	meanwhile()
	s.store.Refusal = nil
	s.says("OneMoment:true")
}

// pinned returns what the backup b has of the first partition of a topic.
func (s tiered) pinned(topic string) objformat.Saved {
	s.t.Helper()
	m, err := objformat.ManifestOf(s.t.Context(), s.store, "b")
	s.must(err)
	t := m.Topics[slices.IndexFunc(m.Topics, func(t objformat.Topic) bool { return t.Name == topic })]
	saved, err := objformat.Get[objformat.Saved](s.t.Context(), s.store, objformat.FolderOf(t.ID, 0).Key(t.Partitions[0].Name))
	s.must(err)
	return saved
}

func (s tiered) backupHas(start, end int64) {
	s.t.Helper()
	if list := s.pinned("t").List; list.Start != start || list.End != end {
		s.t.Errorf("the backup has [%d, %d), want [%d, %d)", list.Start, list.End, start, end)
	}
}

// onFirst runs f in the process of node 1, and gives it time to take effect.
func (s tiered) onFirst(f func()) {
	s.w.Nodes[0].Process.Callback(f)
	s.must(s.Run(100 * ms))
}

// beginTransaction writes a producer's record to t on node 1, without a coordinator.
func (s tiered) beginTransaction(producer int64) {
	_, p := s.leader()
	b := s.batch(0, "x")
	b.ProducerID = producer
	b.Transactional = true
	batch, err := b.Build()
	s.must(err)
	s.onFirst(func() {
		p.Write(partition.WriteRequest{Records: batch, Transaction: &partition.Transaction{Number: 1}}, func(r partition.ProduceResult) { s.must(r.Err) })
	})
}

func (s tiered) endTransaction(producer int64, commit bool) {
	_, p := s.leader()
	s.onFirst(func() {
		p.EndTransaction(0, partition.Ending{ProducerID: producer, Number: 1, Commit: commit}, func(_ int64, err error) { s.must(err) })
	})
}

func (s tiered) startShareGroupAt(start int64) {
	_, p := s.leader()
	op := share.Op{Kind: share.Reset, Group: "g", Stamp: share.Stamp{Log: 9, Term: 1, Sequence: uint64(start)}, Start: start}
	s.onFirst(func() { p.Shares().Commit(op, s.must) })
}

func (s tiered) shareStartIn(saved objformat.Saved) int64 {
	state, err := share.DecodeState(saved.Shares)
	s.must(err)
	progress, err := state.Progress("g", 0, saved.List.End)
	s.must(err)
	return progress.Start
}

// takeStep asks a node for a step, as the controller does.
func (s tiered) takeStep(node int32, req tier.Request) (resp tier.Response) {
	s.t.Helper()
	req.Attempt = 1
	body, err := json.Marshal(req)
	s.must(err)
	process, answered := s.w.Nodes[node-1].Process, false
	s.w.Spawn(process, func() {
		body, err = process.Core.HandleCall(s.t.Context(), node, rpc.MethodMoment, body)
		answered = true
	})
	s.await("the answer", func() bool { return answered })
	s.must(err)
	s.must(json.Unmarshal(body, &resp))
	return resp
}

func TestABackupHasNothingFromAfterItsMoment(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.write(10)
	s.startShareGroupAt(3)
	_, p := s.leader()
	s.beforePins(p, func() {
		s.write(10)
		s.startShareGroupAt(8)
		s.trim(8)
	})
	s.backupHas(0, 10)
	if got := s.shareStartIn(s.pinned("t")); got != 3 {
		t.Errorf("the share group is at %d", got)
	}
	s.await("the deletion that has waited", func() bool { return p.LogStart() == 8 })
}

func TestCompactionRemovesNothingThatABackupNeeds(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.must(s.Topic("table", 1, 1, "compact", 1))
	put := func(r string) {
		_, err := s.Put(1, "table", r)
		s.must(err)
	}
	put("k=old")
	s.beforePins(s.replica(s.w.Nodes[0], "table"), func() {
		for range 30 {
			put("k=new")
		}
		s.must(s.Run(2 * time.Second))
	})
	s.must(s.execute(adminapi.BucketCommand{Restore: "table", From: "b", As: "u"}))
	s.must(s.Run(3 * time.Second))
	if got, err := s.Read(1, "u", ""); got != "0:k=old" {
		t.Errorf("the backup has %q (%v)", got, err)
	}
	s.must(s.Compacted(1, "table"))
}

// Producer 2's commit is decided before the moment, and those of 1 and 3 end after it.
func TestABackupEndsTransactionsAsTheyWereDecidedAtItsMoment(t *testing.T) {
	for _, isTiered := range []bool{false, true} {
		t.Run(fmt.Sprint("tiered=", isTiered), func(t *testing.T) {
			s := newTiered(t, 1, []int32{1})
			if !isTiered {
				s.untier()
			}
			for producer := range int64(3) {
				s.beginTransaction(1 + producer)
			}
			s.decideCommit(2)
			_, p := s.leader()
			s.beforePins(p, func() {
				s.endTransaction(3, false)
				s.endTransaction(2, true)
				s.endTransaction(1, true)
			})
			s.must(s.Run(5 * time.Second)) // for a sweep
			s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: "b", As: "u"}))
			s.must(s.Run(3 * time.Second))

			var got partition.FetchResult
			var err error
			for range 3 { // The first ones begin downloads.
				s.onFirst(func() {
					req := partition.FetchRequest{MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true}
					got, err = s.replica(s.w.Nodes[0], "u").Fetch(req)
				})
			}
			var aborted []int64
			for _, a := range got.Aborted {
				aborted = append(aborted, a.ProducerID)
			}
			if err != nil || got.LastStable != 6 || !slices.Equal(aborted, []int64{1, 3}) {
				t.Errorf("stable up to %d, aborted %v (%v)", got.LastStable, aborted, err)
			}
		})
	}
}

// decideCommit writes a decision to a coordinator's log behind its back, so that no markers follow.
func (s tiered) decideCommit(producer int64) {
	s.ask(&kmsg.FindCoordinatorRequest{CoordinatorKey: "id", CoordinatorType: 1}, 2)
	s.must(s.Run(2 * time.Second))
	key := kmsg.TxnMetadataKey{TransactionalID: "id"}
	value := kmsg.TxnMetadataValue{ProducerID: producer, State: kmsg.TransactionStatePrepareCommit}
	b := record.NewBuilder()
	b.Add(epochTime(s.Script), key.AppendTo(nil), value.AppendTo(nil))
	batch, err := b.Build()
	s.must(err)
	s.onFirst(func() {
		s.replica(s.w.Nodes[0], metadata.TransactionTopic).Produce(batch, func(r partition.ProduceResult) { s.must(r.Err) })
	})
}

func TestANewLeaderPinsTheCutOfADeadOne(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2, 3})
	s.untier()
	s.lead(1, "t")
	s.lead(2, metadata.MetadataTopic)
	s.write(10)
	_, p := s.leader()
	s.beforePins(p, func() {
		s.write(5)
		s.Kill(1)
	})
	s.backupHas(0, 10)
}

func TestANewControllerChoosesAnotherMoment(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2, 3})
	s.lead(1, "t")
	s.lead(2, metadata.MetadataTopic)
	s.write(10)
	_, p := s.leader()
	s.beforePins(p, func() {
		s.write(5)
		s.Kill(2)
	})
	s.backupHas(0, 15)
}

// The moment can't be before the paused node holds, so the backup needs the write.
func TestAPausedNodeDelaysWritesOnlyBriefly(t *testing.T) {
	s := newTiered(t, 3, []int32{1})
	s.must(s.Topic("other", 1, 1, "", 2))
	s.lead(1, metadata.MetadataTopic)
	s.write(1)
	_, p := s.leader()
	s.w.Network.Link(1, 2).Delay = 5 * ms // Node 2 is paused before it is told to hold.
	s.reachMoment(p)
	s.Pause(2, true)
	began := s.w.Clock.Now()
	s.write(1)
	if took := s.w.Clock.Now().Sub(began); took > 300*ms {
		t.Errorf("the write took %v", took)
	}
	s.Pause(2, false)
	s.says("OneMoment:true")
	s.backupHas(0, 2)
}

func TestALeaderThatIsCutOffReportsNoCut(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2, 3})
	s.untier()
	s.lead(1, "t")
	s.must(s.Run(2 * time.Second))
	_, p := s.leader()
	s.Isolate(1, true)
	hold := s.takeStep(1, tier.Request{Step: tier.StepHold, Limit: time.Second}).Hold
	s.takeStep(1, tier.Request{Step: tier.StepRelease, Hold: hold})
	if !isCut(p) {
		t.Fatal("it has made no cut")
	}
	for range 20 {
		resp := s.takeStep(1, tier.Request{Step: tier.StepConfirm, Hold: hold, Groups: []uint64{p.Group()}})
		if slices.ContainsFunc(resp.Pins, tier.PinStatus.Done) {
			t.Fatalf("%+v", resp)
		}
		s.must(s.Run(20 * ms))
	}
}

func TestCutsEndWhenNoBackupCanUseThem(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.write(1)
	_, p := s.leader()
	ends := func(when string) {
		if !isCut(p) || !s.w.Run(15*time.Second, func() bool { return !isCut(p) }) {
			t.Errorf("the cut does not end when %s", when)
		}
	}
	s.takeStep(1, tier.Request{Step: tier.StepHold, Limit: time.Hour})
	s.write(1)
	ends("the controller is gone")
	s.reachMoment(p)
	s.store.Refusal = objstore.ErrRefused
	ends("the store refuses")
}

func TestABackupNamesATopicThatWasDeletedMeanwhile(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.must(s.Topic("gone", 1, 1, ""))
	_, err := s.Put(1, "gone", "k=v")
	s.must(err)
	_, p := s.leader()
	s.beforePins(p, func() {
		s.ask(&kmsg.DeleteTopicsRequest{TimeoutMillis: 1000, TopicNames: []string{"gone"}}, 4)
		s.must(s.Topic("later", 1, 1, ""))
	})
	m, err := objformat.ManifestOf(t.Context(), s.store, "b")
	if note := s.status().Backups[0].Note; !strings.HasSuffix(note, "deleted meanwhile: gone") || len(m.Topics) != 1 {
		t.Errorf("the note is %q, and the topics are %+v (%v)", note, m.Topics, err)
	}
}

func TestTheProgressOfAShareGroupIsSavedWithoutNewRecords(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.startShareGroupAt(1)
	s.upload(10)
	s.must(s.Run(3 * time.Second))
	s.startShareGroupAt(9)
	s.must(s.Run(3 * time.Second))
	newest, err := objformat.Get[objformat.Saved](t.Context(), s.store, s.keys(objformat.Lists)[0])
	s.must(err)
	if got := s.shareStartIn(newest); got != 9 {
		t.Errorf("the share group is saved at %d", got)
	}
}

// Offsets are kept for 10 seconds here. The expiry is the only write to the groups' log.
func TestRestoredOffsetsExpireCountingFromTheRestore(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.write(5)
	_, err := s.Keep("idle", "t", 3)
	s.must(err)
	s.backUp("b")
	end := s.pinned(metadata.OffsetsTopic).List.End

	c := s.heir("b")
	c.Nodes[0].Kill()
	c.Nodes[0].RestartIn(time.Minute)
	if !c.Run(2*time.Minute, func() bool { return restoredLeaders(c) != nil }) {
		t.Fatal(c.Failed, c.Describe())
	}
	offsets := s.replica(c.Nodes[0], metadata.OffsetsTopic)
	expired := func() bool { return offsets.HighWatermark() > end }
	if c.Run(6*time.Second, expired) {
		t.Error("the offset has expired at once")
	}
	if !c.Run(time.Minute, expired) {
		t.Error("the offset does not expire")
	}
}

// Kafka Streams purges its repartition topics like this, and repeats a purge that has timed out.
func TestPurgesThatTimeOutDuringACutTakeEffectAfterIt(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2, 3})
	s.untier()
	s.write(10)
	_, p := s.leader()
	s.beforePins(p, func() {
		for _, before := range []int64{4, 8} {
			s.trim(before)
			s.write(1)
		}
	})
	s.backupHas(0, 10)
	s.await("the purges", func() bool { return p.LogStart() == 8 })
}

func TestATightDiskGetsItsRoomAndTheBackupAnotherMoment(t *testing.T) {
	for _, isTiered := range []bool{false, true} {
		t.Run(fmt.Sprint("tiered=", isTiered), func(t *testing.T) {
			s := newTiered(t, 1, []int32{1})
			if !isTiered {
				s.untier()
			}
			s.write(10)
			disk := s.w.Nodes[0].FS
			disk.SetCapacity(disk.Used() + 3*engine.ReserveBytes)
			_, p := s.leader()
			s.beforePins(p, func() {
				s.write(5)
				s.trim(8)
				if p.LogStart() != 8 {
					t.Error("the deletion waits for the backup")
				}
			})
			s.backupHas(8, 15)
		})
	}
}
