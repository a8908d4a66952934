package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"path"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/throttle"
)

// Two replicas believe a raised epoch, and refuse all later batches, also to each other. Only the
// third one can contradict them.
func TestOneSoundReplicaCorrectsAnEpochThatHasSpread(t *testing.T) {
	correctsSpreadEpoch(t, 3, func(*node, int64) {})
}

// A majority contradicts the epoch, but each of the two replicas can supply it to the other again.
func TestTwoReplicasDoNotExchangeARaisedEpochForGood(t *testing.T) {
	correctsSpreadEpoch(t, 5, func(*node, int64) {})
}

// The answer that contradicts the epoch uses up the throttle for longer than SourceTimeout.
func TestAThrottledReplicaCorrectsAnEpochThatHasSpread(t *testing.T) {
	correctsSpreadEpoch(t, 3, func(sound *node, _ int64) {
		sound.c.throttleable = true
		sound.m.catchup.Throttle = &throttle.Replication{
			Leader:   throttle.NewLimit(func() int64 { return 12 }),
			Replicas: func(string) (leader, follower throttle.Replicas) { return throttle.ParseReplicas("*"), follower },
		}
	})
}

// The sound replica has removed some or all records of the batch at which the raised epoch begins.
func TestACompactedReplicaCorrectsAnEpochThatHasSpread(t *testing.T) {
	for _, removed := range []int64{1, 2, 12} {
		t.Run(fmt.Sprint(removed), func(t *testing.T) {
			correctsSpreadEpoch(t, 3, func(sound *node, raised int64) {
				for i := range removed {
					sound.c.writeKeys(fmt.Sprint(raised + i))
				}
				sound.c.writeLasting(12)
				sound.c.flow()
				sound.c.advance(10 * time.Second)
				sound.clean()
			})
		})
	}
}

// The epoch at offset 22 is raised to that of the next term. Only one intact batch contradicts it:
// the next one, or the one behind a damaged batch.
func TestOneIntactBatchConfirmsACompactedReplica(t *testing.T) {
	for damaged := range 2 {
		c := newCluster(t, 3, func(c *cluster) {
			c.cfg.Segment.SegmentBytes = 750
			c.cfg.Compaction = Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
		})
		c.elect(0, false)
		for i := range 13 + damaged {
			c.writeKeys(fmt.Sprint(max(2*i, 1)), fmt.Sprint(2*i+1))
			c.flow()
		}
		c.advance(10 * time.Second)
		c.cleanedByAll()
		c.flushAll()
		c.nodes[0].flipLowestEpochBit(22, "segment-summaries", "leader-epoch-checkpoint")
		c.elect(0, false)
		c.nodes[1].damageAt(22)
		c.advance(time.Second)
		c.writeKeys("22")
		c.writeLasting(12)
		c.flow()
		c.advance(10 * time.Second)
		c.nodes[2].clean()
		c.elect(2, false)
		for _, nd := range c.nodes[:2] {
			if damaged > 0 {
				nd.damageAt(24)
			}
			nd.scrub()
		}
		c.wantOutvoted(c.leader.values())
	}
}

// Each replica compacts at its own time, so the sound copy of the batch with the raised epoch may
// have more records, or another delete horizon.
func TestDifferentlyCompactedCopiesCorrectAnEpoch(t *testing.T) {
	for name, write := range map[string]func(*cluster, int64){
		"reduced":   func(c *cluster, i int64) { c.writeKeys(fmt.Sprint(i), "replaced") },
		"tombstone": func(c *cluster, i int64) { c.write(fmt.Sprint(i), nil) },
	} {
		for _, compacted := range [][]int{{0, 1}, {0, 1, 2}} {
			t.Run(fmt.Sprint(name, compacted), func(t *testing.T) {
				c := newCluster(t, 3, func(c *cluster) {
					c.cfg.Segment.SegmentBytes = 750
					c.cfg.Compaction = Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
				})
				c.elect(0, false)
				for i := range int64(36) {
					write(c, i)
					c.flow()
				}
				for _, i := range compacted {
					c.advance(10 * time.Second)
					c.nodes[i].clean()
				}
				c.flushAll()
				first, want := c.nodes[0], c.leader.committedByKey()
				last := first.p.current().Bases(1, 36)[0] - 1
				first.changeEpoch(first.position(last))
				c.elect(0, false)
				c.nodes[1].damageAt(last)
				c.advance(time.Second)
				c.elect(2, false)
				for range 3 {
					first.scrub()
					c.nodes[1].scrub()
					c.advance(time.Minute)
				}
				for _, nd := range c.nodes {
					if d := nd.p.Damage(); len(d) > 0 {
						t.Errorf("node %d: still %+v", nd.id, d)
					} else if !maps.Equal(nd.committedByKey(), want) {
						t.Errorf("node %d has other records", nd.id)
					}
				}
			})
		}
	}
}

// A producer's last batch stays without records. It keeps the largest timestamp of those that were
// removed last, which depends on when the replica compacted.
func TestDifferentlyEmptiedCopiesCorrectAnEpoch(t *testing.T) {
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 750
		c.cfg.Compaction = Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	for i := range int64(24) {
		b := record.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = i+1, 0, 0
		b.Add(1_700_000_000_000, fmt.Append(nil, 2*i), []byte("earlier"))
		batch, err := b.Add(1_700_000_000_001, []byte("replaced"), []byte("later")).Build()
		if err != nil {
			t.Fatal(err)
		}
		c.leader.p.Produce(batch, nil)
		c.flow()
	}
	c.advance(10 * time.Second)
	c.nodes[2].clean()
	first, second := c.nodes[0], c.nodes[1]
	last := first.p.current().Bases(1, 48)[0] - 2
	c.writeKeys(fmt.Sprint(last))
	c.writeLasting(12)
	c.flow()
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.flushAll()
	first.changeEpoch(first.position(last))
	c.elect(0, false)
	log, at := second.position(last)
	second.flip(log, at+30, 0) // the base timestamp
	second.scrub()
	c.advance(time.Second)
	c.elect(2, false)
	first.scrub()
	second.scrub()
	c.wantOutvoted(c.leader.values())
}

// correctsSpreadEpoch calls meanwhile once the batch at raised has a raised epoch on two replicas.
func correctsSpreadEpoch(t *testing.T, replicas int, meanwhile func(sound *node, raised int64)) {
	c := newCluster(t, replicas, func(c *cluster) {
		c.cfg.Segment.SegmentBytes = 750
		c.cfg.Compaction = Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	for i := range 24 {
		c.writeKeys(fmt.Sprint(max(2*i, 1)), fmt.Sprint(2*i+1))
		c.flow()
	}
	c.advance(10 * time.Second)
	c.cleanedByAll()
	c.flushAll()
	first := c.nodes[0]
	last := first.p.current().Bases(21, 48)[0] - 2
	first.changeEpoch(first.position(last))
	c.elect(0, false)
	c.nodes[1].damageAt(last)
	c.advance(time.Second)
	meanwhile(c.nodes[2], last)
	want := c.nodes[2].contents()
	for range 2 {
		c.nodes[0].scrub()
		c.advance(time.Second)
		c.nodes[1].scrub()
		c.elect(2, false)
		c.flow()
		c.leader.scrub()
		c.advance(10 * time.Minute)
	}
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d: still %+v", nd.id, d)
		} else if !bytes.Equal(nd.contents(), want) {
			t.Errorf("node %d has other batches", nd.id)
		}
	}
}

// The leader has wrong records of an earlier term, and has compacted their first batch. The third
// replica lags, and then is down. The follower's sound batch at offset 8 must stay.
func TestCompactedWrongRecordsDoNotCorrectAnEpoch(t *testing.T) {
	keepsSoundBatch(t, (*node).damageAt)
}

// The damage has lowered the batch's epoch, so it seems to confirm the wrong source.
func TestALoweredEpochDoesNotConfirmCompactedWrongRecords(t *testing.T) {
	keepsSoundBatch(t, func(nd *node, offset int64) {
		nd.flipLowestEpochBit(offset, "segment-summaries")
		nd.scrub()
	})
}

// flipLowestEpochBit changes the leader epoch of a batch, and restarts the node without some files.
func (nd *node) flipLowestEpochBit(offset int64, lost ...string) {
	log, at := nd.position(offset)
	nd.down(1, true)
	nd.flip(log, at+15, 0)
	for _, name := range lost {
		if err := nd.fs.Remove(path.Join(path.Dir(log), name)); err != nil {
			nd.c.t.Fatal(err)
		}
	}
	nd.open()
	nd.apply()
}

func keepsSoundBatch(t *testing.T, damage func(nd *node, offset int64)) {
	for name, key := range map[string]string{"reduced": "a", "removed": "21"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, func(c *cluster) {
				c.cfg.Segment.SegmentBytes = 750
				c.cfg.Compaction = Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
			})
			nd, lagging := c.nodes[1], c.nodes[2]
			for offset := 0; offset < 48; offset += 2 {
				if offset == 0 || offset == 8 {
					c.elect(0, false)
				}
				c.writeKeys(fmt.Sprint(offset), fmt.Sprint(offset+1))
				if nd.apply(); offset <= 8 {
					lagging.apply()
				}
			}
			c.advance(10 * time.Second)
			want := nd.values()
			c.leader.plantOlderBatch(8, "20", key)
			c.leader.plantOlderBatch(10, "b", "c")
			c.leader.clean()
			damage(nd, 10)
			c.advance(time.Minute)
			lagging.down(1, false)
			c.advance(time.Minute)
			lagging.open()
			lagging.apply()
			nd.wantRepaired(want)
		})
	}
}

// plantOlderBatch replaces the batch at an offset by one with these keys, and with the leader epoch
// of the batch in front of it.
func (nd *node) plantOlderBatch(offset int64, keys ...string) {
	t, log, builder := nd.c.t, nd.p.current(), record.NewBuilder()
	t.Helper()
	for _, key := range keys {
		builder.Add(1_700_000_000_000, []byte(key), []byte("never committed"))
	}
	wrong, buildErr := builder.Build()
	front, readErr := log.ReadRetained(offset-1, offset, 1, nil)
	r, err := log.Rebuild(offset, offset+1)
	if err := errors.Join(buildErr, readErr, err); err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint64(wrong, uint64(offset))
	copy(wrong[12:16], front[12:])
	for !r.Full() {
		b, err := log.ReadRetained(r.Next(), log.EndOffset(), 1, nil)
		if r.Next() == offset {
			b = wrong
		}
		if err := errors.Join(err, r.Append(b)); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Commit(); err != nil {
		t.Fatal(err)
	}
}

// A source contradicts the epoch in the first file. While the repair waits for the other source, a
// trim lets it finish that file. The contradiction says nothing about the next damaged file.
func TestAContradictedEpochEndsWithItsRebuild(t *testing.T) {
	c := withSecondTerm(t)
	nd := c.nodes[2]
	c.leader.recut(8, 24, 4, 4)
	c.nodes[1].down(1, false)
	nd.damageAt(200)
	nd.damageAt(16)
	c.advance(time.Second)
	nd.startsAt(28)
	c.leader.down(1, false)
	for range 30 {
		c.advance(time.Second)
		for _, d := range nd.p.Damage() {
			if d.From <= 100 && 100 < d.To {
				t.Fatalf("sound files count as damaged: %+v", d)
			}
		}
	}
}
