package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestOnlyPlainRecordsOfTopicsWithWriteCachingAreCached(t *testing.T) {
	batch := func(transactional bool) []byte {
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = 7, 0, 0, transactional
		b.Add(1, nil, []byte("value"))
		data, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	plain, on := slices.Concat(batch(false), batch(false)), map[string]string{"write.caching": "true"}
	for _, test := range []struct {
		name     string
		set      map[string]string
		internal bool
		data     []byte
		want     time.Duration
	}{
		{"the default", nil, false, plain, 0},
		{"write.caching", on, false, plain, 100 * time.Millisecond},
		{"flush.ms", map[string]string{"write.caching": "true", "flush.ms": "20"}, false, plain, 20 * time.Millisecond},
		{"a long flush.ms", map[string]string{"write.caching": "true", "flush.ms": "60000"}, false, plain, time.Second},
		{"flush.ms=0", map[string]string{"write.caching": "true", "flush.ms": "0"}, false, plain, 0},
		{"flush.messages=1", map[string]string{"write.caching": "true", "flush.messages": "1"}, false, plain, 0},
		{"an internal topic", on, true, plain, 0},
		{"a transaction's batch behind others", on, false, slices.Concat(plain, batch(true)), 0},
		{"a command", on, false, state.Command{Kind: state.CommandLogStart, Arg: 1}.Encode(1), 0},
	} {
		configs := func(string) TopicConfig { return NewTopicConfig(test.set, config.Layers{}) }
		p := &cachingPolicy{internal: test.internal, configs: configs}
		if got := p.SyncWithin(test.data); got != test.want || p.UncleanElections() {
			t.Errorf("%s: synced within %v, want %v; unclean elections: %v", test.name, got, test.want, p.UncleanElections())
		}
	}
}

// forgetAndRefill has the leader, node 0, lose its last n batches in a power cut. It then leads
// again, and commits as many other batches as again says.
func (c *cluster) forgetAndRefill(n, again int) {
	c.nodes[0].down(0, false)
	c.log = c.log[:len(c.log)-n]
	c.nodes[0].open()
	c.elect(0, false)
	for range again {
		c.send(batchSpec{records: 3, value: "new"})
		c.propose(false)
		c.commit()
		c.leader.apply()
	}
}

// After an unclean election, a follower may have fetched records that the new leader lacks.
func TestFetchedRecordsThatTheOthersHaveLostAreNotInstalled(t *testing.T) {
	for _, again := range []int{1, 2, 3} {
		c := newCluster(t, 2, nil)
		c.nodes[0].holdCP = true
		c.elect(0, false)
		c.fill(10)
		_, r := c.stage(1, 0)
		c.fetched(r)
		c.forgetAndRefill(2, again)
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if err := c.nodes[1].install(snap); err != nil {
			t.Fatal(err)
		}
		c.agree()
	}
}

// It may also have applied such records. The new leader's log need not be longer than its own.
func TestAppliedRecordsThatTheOthersHaveLostAreNotInstalled(t *testing.T) {
	for _, again := range []int{1, 2} {
		c := newCluster(t, 2, nil)
		c.nodes[0].holdCP = true
		c.elect(0, false)
		c.fill(10)
		c.nodes[1].apply()
		c.forgetAndRefill(2, again)
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if err := c.nodes[1].install(snap); (err != nil) != (again < 2) {
			t.Fatalf("installing a snapshot with %d new batches: %v", again, err)
		} else if err != nil {
			// The high watermark can't go back. The replica is fenced until its node restarts.
			c.nodes[1].down(0, false)
			c.nodes[1].open()
		}
		c.agree()
	}
}

func TestSumsOfEntriesThatWereLostAreNotCompared(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.nodes[0].holdCP = true
	c.elect(0, false)
	c.fill(10)
	c.advance(30 * time.Second) // the leader tells its sums
	c.forgetAndRefill(2, 2)
	c.nodes[1].apply()
	if h := c.nodes[1].m.Health(); h.Unequal != 0 {
		t.Errorf("equal replicas count as unequal: %+v", h)
	}
}
