package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// The seeds of CHRONIK_TEST_SEED count from the first cluster with a bucket.
func TestClustersWithABucketKeepTheirPromises(t *testing.T) {
	long.Test(t)
	seeds := testenv.Seeds(0, long.Or[uint64](2, 8))
	total := engine.Counts{}
	for seed := range seeds.All() {
		o := Options{Seed: firstTieredSeed + seed, Brief: seed%4 != 3}
		if seeds.Count == 1 {
			o.Trace = func(line string) { fmt.Println(line) }
		}
		r := Run(o)
		if total.Add(r.Counts); r.Violation != "" {
			t.Errorf("%s: %s", replayCommand(o, nil, 0), r.Violation)
		}
	}
	for _, name := range []string{"objects deleted", "reads of the store", "clusters restored", "offsets restored", "backups made while clients wrote"} {
		if t.Log(name, total[name]); total[name] == 0 && seeds.Count > 1 {
			t.Errorf("no %s", name)
		}
	}
}

// tiered is a scripted cluster with a bucket and a tiered topic t, whose record n has the time
// timeOf(n).
type tiered struct {
	trial
	store *engine.Store
	end   *int64
}

func timeOf(offset int64) int64 { return engine.Epoch.UnixMilli() - 1000 + offset*7%101 }

func newTiered(t *testing.T, nodes int, on []int32, configs ...string) tiered {
	s := tiered{trial: trial{newScript(nodes, 1, func(s *settings) {
		s.segment.SegmentBytes, s.segment.RetentionAge, s.limits.MaintenanceInterval = 4<<10, 0, 200*ms
	}), t}, end: new(int64)}
	t.Cleanup(s.Close)
	withStore(&s.w.Config, engine.RandStreams(1)(1), nil, config.Remote{})
	tune := s.w.Config.Tune
	s.w.Config.Tune = func(t *nodepkg.Tuning) {
		tune(t)
		drawn := t.Tier
		t.Tier = func(c *tier.Config) {
			drawn(c)
			c.ObjectBytes, c.ChunkBytes, c.Fanout, c.Grace = 3<<10, 1<<10, 3, time.Second
		}
	}
	s.store = s.w.Config.Store
	s.w.Workload.Tiered = map[string][]string{"t": append([]string{config.RemoteEnable, "true"}, configs...)}
	s.must(s.Topic("t", 1, int16(len(on)), "", on...))
	return s
}

func (s tiered) leader() (int32, *partition.Partition) {
	node, _, err := s.Leader("t")
	s.must(err)
	return node, s.replica(s.w.Nodes[node-1], "t")
}

func (s tiered) write(n int) {
	s.t.Helper()
	node, _ := s.leader()
	for range n {
		b := record.NewBuilder()
		b.Add(timeOf(*s.end), nil, make([]byte, 500))
		if got, err := s.send(node, "t", b); err != nil || got != fmt.Sprint("offset ", *s.end) {
			s.t.Fatal(got, err)
		}
		*s.end++
	}
}

// upload writes records, and waits until the bucket has them and the replicas have tidied up.
func (s tiered) upload(n int) {
	s.t.Helper()
	s.write(n)
	_, p := s.leader()
	s.await("the upload", func() bool { return p.Tier().List().End == *s.end })
	s.must(s.Run(time.Second))
}

func (s tiered) ask(req kmsg.Request, version int16) (resp kmsg.Response) {
	s.t.Helper()
	node, _ := s.leader()
	req.SetVersion(version)
	var err error
	s.asClient(func(c *clients.Client) {
		k := c.Dial(node)
		for k == nil { // A node of a new cluster can lead before it accepts clients.
			c.Sleep(10 * ms)
			k = c.Dial(node)
		}
		defer k.Close()
		resp, err = k.Ask(req, nil)
	})
	s.must(err)
	return resp
}

// fetch returns the offset of the first record of a fetch, or -1, and its error.
func (s tiered) fetch(offset int64) (int64, error) {
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.FetchOffset, part.PartitionMaxBytes = offset, 1
	req.SessionEpoch, req.Topics = -1, []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	got := s.ask(req, 12).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	h, err := record.ParseHeader(got.RecordBatches)
	if err != nil {
		h.BaseOffset = -1
	}
	return h.BaseOffset, kerr.ErrorForCode(got.ErrorCode)
}

func (s tiered) readsFrom(start int64) {
	s.t.Helper()
	for at := start; at < *s.end; at++ {
		if got, err := s.fetch(at); got != at || err != nil {
			s.t.Fatalf("a fetch at %d gets %d: %v", at, got, err)
		}
	}
}

func (s tiered) lists(timestamp, want int64) {
	s.t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}}}}
	if got := s.ask(req, 11).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.Offset != want {
		s.t.Errorf("ListOffsets %d: %+v, want offset %d", timestamp, got, want)
	}
}

// alter sets configs of the topic t, or with another kind those of all brokers.
func (s tiered) alter(kind kmsg.ConfigResourceType, pairs ...string) error {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind}
	if kind == kmsg.ConfigResourceTypeTopic {
		r.ResourceName = "t"
	}
	for pair := range slices.Chunk(pairs, 2) {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: pair[0], Value: &pair[1]})
	}
	resp := s.ask(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}, 1)
	return kerr.ErrorForCode(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
}

func (s tiered) set(pairs ...string) error { return s.alter(kmsg.ConfigResourceTypeTopic, pairs...) }

func (s tiered) status() (st adminapi.BucketStatus) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(adminapi.BucketTag, nil)
	s.ask(req, 1).(*kmsg.DescribeClusterResponse).UnknownTags.Each(func(_ uint32, text []byte) { s.must(json.Unmarshal(text, &st)) })
	return st
}

func (s tiered) says(text string) {
	s.t.Helper()
	for range 150 {
		if s.must(s.Run(time.Second)); strings.Contains(fmt.Sprintf("%+v", s.status()), text) {
			return
		}
	}
	s.t.Fatalf("the status lacks %q: %+v", text, s.status())
}

func (s tiered) execute(o adminapi.BucketCommand) (err error) {
	s.asClient(func(c *clients.Client) { err = c.Execute(o) })
	return err
}

func (s tiered) keys(part string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.store.Objects)), func(key string) bool { return !strings.Contains(key, part) })
}

func (s tiered) empties(part string) {
	s.t.Helper()
	if !s.w.Run(2*time.Minute, func() bool { return len(s.keys(part)) == 0 }) {
		s.t.Fatal("the bucket keeps", s.keys(part), s.w.Failed)
	}
}

func TestANewReplicaServesWhatOnlyTheBucketHas(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2})
	s.lead(1, "t")
	s.write(30)
	_, old := s.leader()
	epoch := old.LeaderEpoch()
	s.lead(2, "t")
	s.upload(30)
	s.ask(&kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: 1000, AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{3}}}},
	}}, 0)
	s.must(s.Run(5 * time.Second))
	s.Kill(3)
	s.must(s.Start(3))
	s.serves(3)
	if node, p := s.leader(); node != 3 || p.Size() != 0 {
		t.Fatalf("node %d leads, with %d bytes", node, p.Size())
	}
	for timestamp, want := range []int64{1: 60, 2: 0, 3: 43, 4: 60, 5: 59, 6: 60} {
		s.lists(-int64(timestamp), want)
	}
	s.lists(timeOf(14), 14)
	s.lists(timeOf(43)+1, -1)
	s.readsFrom(0)
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: epoch}}},
	}
	if got := s.ask(req, 4).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]; got.EndOffset != 30 {
		t.Errorf("the first epoch ends at %+v", got)
	}
}

func TestWhileTheStoreThrottlesNothingIsLostAndLocalReadsGoOn(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "0")
	s.upload(20)
	s.store.Refusal = objstore.ErrBusy
	s.write(20)
	s.must(s.Run(long.Or(time.Minute, time.Hour)))
	if _, err := s.fetch(0); err != kerr.KafkaStorageError {
		t.Errorf("an old record: %v", err)
	}
	s.readsFrom(20)
	if st := s.status(); st.Waiting < 20*500 || st.Overdue < 50 || !strings.Contains(fmt.Sprint(st.Problems), "throttles") {
		t.Errorf("%+v", st)
	}
	s.store.Refusal = nil
	s.upload(1)
	s.lists(partition.TimestampEarliestLocal, 41)
	s.readsFrom(0)
	s.says("Waiting:0 Overdue:0 Restoring:0 Problems:[]")
}

func TestObjectsThatAreDeletedByHand(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.upload(30)
	key := s.keys(objformat.Records)[0]
	s.must(s.store.Delete(t.Context(), key))
	s.await("a second upload", func() bool { return s.store.Objects[key] != nil })

	s.must(s.set("local.retention.bytes", "0"))
	s.upload(1)
	s.must(s.store.Delete(t.Context(), key))
	lost, _ := objformat.ParseName(key[strings.Index(key, objformat.Records):])
	if _, err := s.fetch(0); err != kerr.KafkaStorageError {
		t.Errorf("a lost record: %v", err)
	}
	s.readsFrom(lost.To)
	s.says(fmt.Sprintf("chronik topic trim t --partition 0 --before %d ", lost.To))
	s.must(s.execute(adminapi.BucketCommand{Create: "b"}))
	s.says("State:failed")
	s.trim(lost.To)
	s.says("Problems:[]")
	s.must(s.execute(adminapi.BucketCommand{Create: "b"}))
	s.says("State:done")
}

func TestTheBucketMendsTheOnlyReplica(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.upload(30)
	n := s.w.Nodes[0]
	s.Kill(1)
	n.FlippedBits++
	s.must(n.FS.FlipBit(n.LogFiles()[0], 100, 0))
	s.must(s.Start(1))
	s.serves(1)
	_, _ = s.fetch(0) // It finds the damage.
	s.must(s.Run(2 * time.Second))
	s.readsFrom(0)
	if _, p := s.leader(); len(p.Damage()) > 0 || p.Tier().LocalStart() == 0 {
		t.Errorf("damage %v, files from %d on", p.Damage(), p.Tier().LocalStart())
	}
}

func TestABackupOutlivesRetentionAndItsTopic(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "0")
	s.must(s.Topic("other", 1, 1, ""))
	s.upload(40)
	s.must(s.execute(adminapi.BucketCommand{Create: "b"}))
	s.says("State:done")
	s.must(s.set("retention.ms", "1"))
	s.says("InBucket:0")
	s.lists(partition.TimestampEarliest, 40)
	remove := func() { s.ask(&kmsg.DeleteTopicsRequest{TimeoutMillis: 1000, TopicNames: []string{"t"}}, 4) }
	remove()
	s.must(s.Run(90 * time.Second))
	if s.execute(adminapi.BucketCommand{Restore: "t"}) == nil {
		t.Fatal("a topic is restored after its time")
	}
	for _, from := range []string{"b", ""} {
		s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: from}))
		s.must(s.Run(3 * time.Second))
		for offset := range int64(40) {
			if got, err := s.fetch(offset); got != offset || err != nil {
				t.Fatalf("a fetch at %d gets %d: %v", offset, got, err)
			}
		}

		// A client that has kept a lost offset misses no new record.
		lost := *s.end + 3
		*s.end += metadata.RestoreGap
		next := *s.end
		s.upload(5)
		if got, err := s.fetch(lost); got != next || err != nil {
			t.Fatalf("a fetch at %d gets %d, want %d: %v", lost, got, next, err)
		}
		s.readsFrom(next)
		remove()
		s.must(s.Run(3 * time.Second))
	}
	s.must(s.execute(adminapi.BucketCommand{Delete: "b"}))
	for _, part := range []string{objformat.Topics, objformat.Backups, objformat.DeletedTopics} {
		s.empties(part)
	}
}

func TestTurningTheTiersOffKeepsWhatAllReplicasHave(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2, 3}, "local.retention.bytes", "6000")
	s.upload(40)
	for _, pair := range [][]string{{config.RemoteEnable, "false"}, {"cleanup.policy", "compact"}, {"retention.bytes", "5000"}} {
		if err := s.set(pair...); err != kerr.InvalidConfig {
			t.Errorf("%s: %v", pair, err)
		}
	}
	s.must(s.set("remote.log.copy.disable", "true"))
	s.write(20)
	s.must(s.Run(5 * time.Second))
	s.lists(partition.TimestampLatestTiered, 39)
	s.must(s.set(config.RemoteEnable, "false", "remote.log.delete.on.disable", "true"))
	s.empties(objformat.Records)
	for node := range int32(3) {
		s.lead(node+1, "t")
		_, p := s.leader()
		if s.readsFrom(p.LogStart()); p.LogStart() == 0 || p.LogStart() > 30 {
			t.Errorf("the log starts at %d", p.LogStart())
		}
	}
}

func TestUploadsKeepTheirLag(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "remote.copy.lag.ms", "60000")
	s.write(20)
	s.must(s.Run(45 * time.Second))
	s.lists(partition.TimestampLatestTiered, -1)
	s.upload(0)
}

func TestScheduledBackupsComeAndGo(t *testing.T) {
	s := newTiered(t, 3, []int32{1, 2, 3})
	s.upload(5)
	s.must(s.execute(adminapi.BucketCommand{Create: "mine"}))
	s.must(s.alter(kmsg.ConfigResourceTypeBroker, config.BackupInterval, "10000", config.BackupKeep, "2"))
	s.must(s.Run(45 * time.Second))
	if all := s.status().Backups; len(all) != 3 || all[0].Name != "mine" || all[2].State != objformat.Done || s.w.Clock.Now().Sub(all[1].Began) > 20*time.Second {
		t.Errorf("%+v", all)
	}
}

func (s tiered) claim(epoch int64, cluster string) {
	s.must(s.store.Put(s.t.Context(), objformat.Owner{Epoch: epoch, Cluster: cluster}.Key(), nil))
}

// The first fetch gives up before the store answers.
func TestADownloadOutlivesItsFetch(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "0")
	s.upload(20)
	s.must(s.alter(kmsg.ConfigResourceTypeBroker, config.RemoteFetchWait, "1"))
	s.store.Delay = 150 * ms
	for tries := 0; ; tries++ {
		got, err := s.fetch(0)
		if got == 0 && tries > 0 {
			return
		}
		if err != kerr.KafkaStorageError || tries > 50 {
			t.Fatalf("fetch %d gets %d: %v", tries, got, err)
		}
		s.must(s.Run(50 * ms))
	}
}

// In this run a share group rejects records of many objects, which the cache does not have.
func TestDeadLettersDoNotTakeADownloadForAFailure(t *testing.T) {
	long.Test(t)
	r := Run(Options{Seed: firstTieredSeed + 311, Trace: func(line string) {
		if strings.Contains(line, "dead letters") && strings.Contains(line, new(objformat.Pending).Error()) {
			t.Error(line)
		}
	}})
	if r.Violation != "" {
		t.Error(r.Violation)
	}
}

func TestAClusterLeavesABucketAloneThatIsNotItsOwn(t *testing.T) {
	for want, change := range map[string]func(tiered){
		"belong to another cluster": func(s tiered) { s.claim(2, "heir") },
		"twin":                      func(s tiered) { s.claim(1, "twin") },
		"has used another bucket":   func(s tiered) { *s.store = *engine.NewStore(s.w.Rand, nil) },
	} {
		t.Run(want, func(t *testing.T) {
			s := newTiered(t, 1, []int32{1})
			s.upload(10)
			change(s)
			s.says(want)
			before := s.keys("")
			s.must(s.set("local.retention.bytes", "0"))
			s.write(10)
			s.must(s.Run(time.Minute))
			s.lists(partition.TimestampEarliestLocal, 0)
			if s.execute(adminapi.BucketCommand{Create: "b"}) == nil || !slices.Equal(before, s.keys("")) {
				t.Errorf("the bucket had %v, and has %v", before, s.keys(""))
			}
		})
	}
}

// A recovery, an unclean election and an old copy of the disks all let the list go back.
func TestTheObjectsOfALostHistoryStayForAWhile(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.bytes", "0")
	s.upload(10)
	n := s.w.Nodes[0]
	old := n.FS.CrashCloneWith(vfs.KeepUnsynced())
	s.upload(20)
	lost := slices.Max(s.keys(objformat.Records))
	s.Kill(1)
	n.FS, *s.end, s.w.Rules.Forgets = old, 10, true
	s.must(s.Start(1))
	s.serves(1)
	s.upload(5)
	s.must(s.Run(40 * time.Second))
	if s.store.Objects[lost] == nil {
		t.Fatal("the only copy of lost records is gone at once")
	}
	s.empties(lost)
	s.readsFrom(0)
	if saved, err := objformat.Get[objformat.Saved](t.Context(), s.store, s.keys(objformat.Lists)[0]); err != nil || saved.List.End != 15 {
		t.Errorf("a restore would get %+v (%v)", saved, err)
	}
}

func TestAListIsReplacedOnlyFromItsBase(t *testing.T) {
	s := newTiered(t, 1, []int32{1})
	s.upload(10)
	_, p := s.leader()
	late := *p.Tier().List()
	s.upload(10)
	var err error
	s.w.Spawn(s.w.Nodes[0].Process, func() {
		late.Version++
		err = p.Tier().Commit(context.Background(), p.Leading(), late.Version-1, late)
	})
	if s.must(s.Run(time.Second)); !errors.Is(err, partition.ErrOvertaken) {
		t.Errorf("a late command: %v", err)
	}
}

// The bucket has a value whose tombstone comes and goes between two uploads.
func TestNoDeletedValueComesBackFromTheBucket(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "cleanup.policy", "compact")
	put := func(records ...string) {
		_, err := s.Put(1, "t", records...)
		s.must(cmp.Or(err, s.Run(3*time.Second)))
	}
	put("gone=1", "kept=1")
	s.must(s.set("remote.log.copy.disable", "true"))
	put("gone-")
	for range 6 {
		put("filler=" + strings.Repeat("x", 400))
	}
	s.must(s.set("remote.log.copy.disable", "false"))
	put("last=1")
	s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: objformat.Newest, As: "u"}))
	s.must(s.Run(3 * time.Second))
	if got, err := s.Read(1, "u", "filler"); got != "1:kept=1 9:last=1" || s.replica(s.w.Nodes[0], "u").Leading() <= metadata.RecoveryGap {
		t.Errorf("%s (%v)", got, err)
	}
}

func TestTheOnlyReplicaOfARestoredPartitionCanBeGivenUp(t *testing.T) {
	s := newTiered(t, 3, []int32{1})
	s.upload(5)
	s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: objformat.Newest, As: "u"}))
	lost, term, err := s.Leader("u")
	s.must(cmp.Or(err, s.Run(3*time.Second)))
	s.Kill(lost)
	s.w.Rules.Forgets = true
	s.must(s.Run(3 * time.Second))
	req := &kmsg.ElectLeadersRequest{
		Version: 2, ElectionType: 1, TimeoutMillis: 1000,
		Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "u", Partitions: []int32{0}}},
	}
	req.UnknownTags.Set(adminapi.UncleanTag, []byte{1})
	s.asClient(func(c *clients.Client) { _, _ = c.Dial(lost%3+1).Ask(req, nil) })
	s.must(s.Run(10 * time.Second))
	node, later, _ := s.leads("u")
	if got, err := s.Put(max(node, 1), "u", "k=v"); got != "offset 5" || later <= term {
		t.Errorf("%s in term %d (%v)", got, later, err)
	}
}

func TestARestoredClusterHasItsShareGroupsAndNewNumbers(t *testing.T) {
	long.Test(t)
	s := newTiered(t, 1, []int32{1})
	s.upload(10)
	s.must(s.set("remote.log.copy.disable", "true"))
	s.write(10)
	_, p := s.leader()
	starts := map[string]int64{"behind": 4, "ahead": 15}
	s.w.Nodes[0].Process.Callback(func() {
		for _, id := range []string{"behind", "ahead"} {
			created := share.Op{Kind: share.Create, Group: id, Stamp: share.Stamp{Log: 9, Term: 1}, Start: starts[id]}
			p.Shares().Commit(created, nil)
			p.Shares().Commit(scatteredRetries(created), nil) // The restore carries the whole state in one entry.
		}
	})
	s.must(s.Run(30 * time.Second)) // until the list is saved for the next sweep

	c := s.heir(objformat.Newest)
	if !c.Run(time.Minute, func() bool { return restoredLeaders(c) != nil }) {
		t.Fatal(c.Failed, c.Describe())
	}
	for id, start := range map[string]int64{"behind": 4, "ahead": 10 + 2*metadata.RestoreGap} {
		if got, _, err := restoredLeaders(c)[0].Shares().Progress(id); got.Start != start || got.Lag > 6 {
			t.Errorf("%s: %+v (%v)", id, got, err)
		}
	}
	if img := c.LatestImage(); img.NextProducerID < 1<<40 || img.SchemaFloor < metadata.RecoveryGap {
		t.Errorf("producer ids from %d on, schema ids from %d on", img.NextProducerID, img.SchemaFloor)
	}
}

func TestARecordFromTheFutureHoldsUpNeitherUploadsNorLocalRetention(t *testing.T) {
	s := newTiered(t, 1, []int32{1}, "local.retention.ms", "2000", "remote.copy.lag.ms", "1000", "remote.copy.lag.bytes", "-1",
		"message.timestamp.after.max.ms", "9223372036854775807")
	b := record.NewBuilder()
	b.Add(engine.Epoch.AddDate(50, 0, 0).UnixMilli(), nil, nil)
	if got, err := s.send(1, "t", b); err != nil || got != "offset 0" {
		t.Fatal(got, err)
	}
	*s.end++
	s.upload(30)
	s.must(s.Run(5 * time.Second))
	s.lists(partition.TimestampEarliestLocal, *s.end)
	s.readsFrom(0)
}

// Two transactions end while a third is open, so the uploads stop before their markers.
func TestAnObjectKnowsTheAbortsWhoseMarkersFollowIt(t *testing.T) {
	s := newTiered(t, 2, []int32{1}, "local.retention.bytes", "0")
	s.beginTransaction(1)
	s.beginTransaction(2)
	s.beginTransaction(3)
	s.endTransaction(1, false)
	s.endTransaction(2, true)
	s.must(s.Run(10 * time.Second))
	_, p := s.leader()
	if end := p.Tier().List().End; end != 2 {
		t.Fatalf("the bucket has the records below %d", end)
	}

	s.endTransaction(3, true)
	s.await("the local deletion", func() bool { return p.Tier().LocalStart() >= 2 })
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.PartitionMaxBytes = 1
	req.IsolationLevel, req.SessionEpoch, req.MinBytes, req.MaxWaitMillis = 1, -1, 1, 5000
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	got := s.ask(req, 12).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if len(got.AbortedTransactions) != 1 || got.AbortedTransactions[0].ProducerID != 1 {
		t.Errorf("the response has the aborts %+v and the error %d", got.AbortedTransactions, got.ErrorCode)
	}
}
