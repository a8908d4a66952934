package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// accepted commits a batch as a leader of an older release does: without changing its header.
func (c *cluster) accepted(b []byte) {
	c.t.Helper()
	record.SetOffset(b, c.leader.p.EndOffset(), int32(c.term))
	c.log = append(c.log, &raftpb.Entry{Index: new(c.lastIndex() + 1), Term: new(c.term), Data: b})
	for _, nd := range c.nodes {
		nd.apply()
	}
}

// resum corrects a batch's CRC.
func resum(b []byte) []byte {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
	return b
}

// claiming sets a largest timestamp in a batch's header that differs from its records.
func claiming(b []byte, largest int64) []byte {
	binary.BigEndian.PutUint64(b[35:], uint64(largest))
	return resum(b)
}

// olderRelease stops a node and starts it again with a checkpoint that has no manifest, and without
// side files that would confirm any timestamp.
func (nd *node) olderRelease() {
	nd.c.t.Helper()
	if nd.c.leader == nd {
		nd.c.depose(false)
	}
	nd.stop()
	nd.cp.Local = nil
	nd.open()
}

// On all replicas, records that are minutes old stay and old ones are deleted, whatever their batch
// headers say.
func TestRetentionGoesByTheRecordsOfAnOlderRelease(t *testing.T) {
	for name, largest := range map[string]int64{"-1": -1, "1970": 5, "58933": 1_797_600_000_000_000} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 3, func(c *cluster) { c.cfg.Segment.RetentionAge = time.Hour })
			c.elect(1, false)
			now := c.clk.Now().UnixMilli()
			for i := range 60 {
				ts := now - 7_200_000
				if i >= 30 {
					ts = now
				}
				c.accepted(claiming(makeBatch(t, batchSpec{records: 3, ts: ts, value: string(make([]byte, 200))}), largest))
			}
			c.depose(false)
			for _, nd := range c.nodes {
				nd.olderRelease()
			}
			c.elect(0, false)
			for range 5 {
				c.advance(time.Minute)
				c.flow()
			}
			start := c.nodes[0].p.LogStart()
			if start > 90 || start < 70 {
				t.Fatalf("the log starts at %d; the records below 90 are two hours old, the others minutes", start)
			}
			for _, nd := range c.nodes[1:] {
				if nd.p.LogStart() != start {
					t.Fatalf("logs start at %d and %d", start, nd.p.LogStart())
				}
			}
			c.advance(time.Hour)
			c.flow()
			if start := c.nodes[0].p.LogStart(); start != 180 {
				t.Fatalf("an hour later the log starts at %d", start)
			}
		})
	}
}

// Retention stops at each segment whose times are in doubt. If it went on only after
// RetentionInterval, a busy partition would grow faster than its old segments are deleted.
func TestRetentionGoesOnOnceTheTimesOfASegmentAreRead(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) {
		c.cfg.Segment.RetentionAge, c.limits.RetentionInterval = time.Hour, 10*time.Minute
	})
	c.elect(0, false)
	old := c.clk.Now().Add(-2 * time.Hour).UnixMilli()
	for range 60 {
		c.accepted(makeBatch(t, batchSpec{records: 3, ts: old, value: string(make([]byte, 200))}))
	}
	nd := c.nodes[0]
	nd.olderRelease()
	c.elect(0, false)
	for range 3 {
		c.advance(time.Minute)
		c.flow()
	}
	if start := nd.p.LogStart(); start != 180 {
		t.Fatalf("all segments have expired, and the log starts at %d of 180", start)
	}
}

// listed looks an offset up by time while the manager's steps run.
func (nd *node) listed(ctx context.Context, ts int64) (offset int64, err error) {
	nd.c.t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		offset, _, _, err = nd.p.ListOffset(ctx, ts, -1, false)
	}()
	for {
		select {
		case <-done:
			return offset, err
		case <-time.After(time.Millisecond):
			for ctx.Err() == nil && nd.m.Step() {
			}
		}
	}
}

func TestALookupGoesByTheRecordsOfOldSegments(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	for i := range int64(30) {
		c.accepted(claiming(makeBatch(t, batchSpec{records: 3, ts: now + 1000*i, value: string(make([]byte, 200))}), -1))
	}
	nd := c.nodes[0]
	nd.olderRelease()
	c.elect(0, false)
	for _, x := range []struct{ ts, want int64 }{{now, 0}, {now + 10_000, 30}, {now + 10_001, 31}, {now + 29_002, 89}, {now + 30_000, -1}, {TimestampMax, 89}} {
		if off, err := nd.listed(context.Background(), x.ts); err != nil || off != x.want {
			t.Errorf("timestamp %d: offset %d, %v; want %d", x.ts, off, err, x.want)
		}
	}
}

// A batch with a right CRC whose records can't be decoded is what a producer has sent. It does not
// count as damage, and no replica gives up the leadership for it.
func TestABatchThatNobodyCanReadIsNoDamage(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	for i := range int64(10) {
		b := makeBatch(t, batchSpec{records: 3, ts: now + 1000*i})
		if i == 4 {
			b[22] = b[22]&^7 | byte(record.Gzip) // and is not
			resum(b)
		}
		c.accepted(b)
	}
	for ts := now - 500; ts < now+12_000; ts += 500 {
		if _, err := c.nodes[0].listed(context.Background(), ts); err != nil {
			t.Fatalf("by time: %v", err)
		}
	}
	if off, err := c.nodes[0].listed(context.Background(), now+3500); err != nil || off != 12 {
		t.Errorf("offset %d, %v; want 12, where the batch begins", off, err)
	}
	for _, nd := range c.nodes {
		s := nd.p.Scrub()
		for done := false; !done; {
			out, err := s.Step(1 << 20)
			if err != nil {
				t.Fatal(err)
			}
			done = out.Done
		}
		if d := nd.p.Damage(); len(d) > 0 || nd.unfit {
			t.Errorf("node %d: %+v, unfit %v", nd.id, d, nd.unfit)
		}
	}
}

// After an upgrade, followers read the records of batches that leaders of
// the older release have accepted. A node that was just upgraded does so for what it had not
// flushed before.
func TestFollowersLookIntoWhatAnOlderLeaderAccepted(t *testing.T) {
	for name, restart := range map[string]bool{"a leader of an older release": false, "the own log": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, nil)
			c.elect(0, false)
			nd := c.nodes[0]
			nd.p.upkeep.olderEntries.expected.Store(!restart)
			now := c.clk.Now().UnixMilli()
			batch := func(i int64) []byte { // the first of its records is the latest that the header tells of
				return claiming(makeBatch(t, batchSpec{records: 100, ts: now + 1000*i}), now+1000*i)
			}
			c.accepted(batch(0))
			c.advance(10 * time.Second)
			if restart {
				nd.olderRelease()
				c.elect(0, false)
				c.advance(10 * time.Second) // a flush does not mean that all of them have come
			}
			c.accepted(batch(1))
			for ts, want := range map[int64]int64{now + 99: 99, now + 1050: 150, now + 1099: 199, now + 1100: -1} {
				if off, err := nd.listed(context.Background(), ts); err != nil || off != want {
					t.Errorf("timestamp %d: offset %d, %v; want %d", ts-now, off, err, want)
				}
			}
		})
	}
}

// A replica is behind when the last leader of the older release is upgraded, and gets that leader's
// entries from the next one. Once it has caught up, headers are trusted again.
func TestEntriesOfAnOlderLeaderMayComeAfterItsUpgrade(t *testing.T) {
	c := newCluster(t, 2, unbuffered)
	behind := c.nodes[1]
	behind.p.upkeep.olderEntries.expected.Store(true)
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	accept := func(i int64) {
		b := claiming(makeBatch(t, batchSpec{records: 100, ts: now + 1000*i}), now+1000*i)
		record.SetOffset(b, 100*i, int32(c.term))
		c.log = append(c.log, &raftpb.Entry{Index: new(c.lastIndex() + 1), Term: new(c.term), Data: b})
	}
	accept(0)
	behind.apply()
	accept(1)
	accept(2)
	from := c.lastIndex()
	c.elect(0, false)
	for i := range uint64(2) { // an entry at a time, each followed by flushes
		c.advance(2 * olderEntriesPause)
		if err := behind.tryApply(from - 1 + i); err != nil {
			t.Fatal(err)
		}
	}
	c.elect(1, false) // lookups ask the leader
	for ts, want := range map[int64]int64{now + 99: 99, now + 1099: 199, now + 2050: 250, now + 2099: 299, now + 2100: -1} {
		if off, err := behind.listed(context.Background(), ts); err != nil || off != want {
			t.Errorf("timestamp %d: offset %d, %v; want %d", ts-now, off, err, want)
		}
	}
	c.elect(0, false)
	for _, possible := range []bool{true, false} {
		c.fillAll(1)
		c.advance(10 * time.Second)
		if behind.p.upkeep.olderEntries.possible() != possible {
			t.Errorf("headers are trusted: %v", possible)
		}
		c.advance(olderEntriesPause)
	}
}

// A replica that is added after the upgrade gets the entries of earlier leaders too.
func TestANewReplicaLooksIntoWhatAnOlderLeaderAccepted(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.founders = []uint64{100} })
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	c.accepted(claiming(makeBatch(t, batchSpec{records: 100, ts: now}), now))
	added := &node{c: c, id: 1, fs: vfs.NewMem(2)}
	c.nodes = append(c.nodes, added)
	added.open()
	c.elect(1, false)
	if off, err := added.listed(context.Background(), now+50); err != nil || off != 50 {
		t.Errorf("offset %d, %v; want 50", off, err)
	}
}

// A node that is killed during an upgrade has not flushed all that an older leader had accepted.
// Nor does its log say which release that leader ran.
func TestAKilledNodeLooksIntoWhatAnOlderLeaderAccepted(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		for _, kill := range []bool{false, true} {
			t.Run(fmt.Sprintf("flushed before: %v, killed: %v", flushed, kill), func(t *testing.T) {
				c := newCluster(t, 1, nil)
				c.elect(0, false)
				nd := c.nodes[0]
				nd.p.upkeep.olderEntries.expected.Store(true)
				now := c.clk.Now().UnixMilli()
				c.accepted(claiming(makeBatch(t, batchSpec{records: 100, ts: now}), now))
				if flushed {
					nd.flush()
				}
				c.accepted(claiming(makeBatch(t, batchSpec{records: 100, ts: now + 1000}), now+1000))
				nd.crash(1, kill)
				c.elect(0, false)
				for ts, want := range map[int64]int64{now + 99: 99, now + 1050: 150, now + 1099: 199, now + 1100: -1} {
					if off, err := nd.listed(context.Background(), ts); err != nil || off != want {
						t.Errorf("timestamp %d: offset %d, %v; want %d", ts-now, off, err, want)
					}
				}
			})
		}
	}
}

// The file of a segment whose times are in doubt vanishes. A lookup must fail with the damage, and
// must not have the segment read again and again.
func TestALookupEndsAtAnOldSegmentThatIsLost(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	for i := range int64(30) {
		c.accepted(makeBatch(t, batchSpec{records: 3, ts: now + 1000*i, value: string(make([]byte, 200))}))
	}
	nd := c.nodes[0]
	name, _ := nd.position(0)
	nd.olderRelease()
	must(t, nd.fs.Remove(name))
	c.elect(0, false)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if off, err := nd.listed(ctx, now); !errors.Is(err, ErrDamaged) {
		t.Errorf("offset %d, %v", off, err)
	}
}
