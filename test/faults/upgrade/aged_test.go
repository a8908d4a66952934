package upgrade

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// aged are two topics whose first records are days old and whose others are new. The headers of the
// new batches do not show that, because some clients (sarama up to 1.45.0) leave the largest
// timestamp at -1. The previous release keeps all of these records. Once all servers are upgraded,
// retention and compaction must distinguish the old records from the new ones.
type aged struct {
	c     *cluster
	now   int64
	fresh int64 // the offset of the first new record
	end   int64
}

const (
	agedDeleted, agedCompacted = "aged-deleted", "aged-compacted"
	agedBatches                = 60 // batches of each age
	agedKeys                   = 5  // records in a batch, each with another key
	day                        = 24 * time.Hour
)

func fillAged(c *cluster) *aged {
	c.t.Helper()
	a := &aged{c: c, now: time.Now().UnixMilli(), fresh: agedBatches * agedKeys, end: (2*agedBatches + 1) * agedKeys}
	for _, topic := range []string{agedDeleted, agedCompacted} {
		c.create(topic, 1, "internal.segment.bytes=2048", "retention.ms=-1", "segment.ms=3600000000")
		c.within("filling "+topic, func(ctx context.Context) error {
			for i := range 2*agedBatches + 1 {
				h := plainHeader(agedKeys, a.now-3*day.Milliseconds()+int64(i))
				if i >= agedBatches {
					h = plainHeader(agedKeys, a.now+int64(i))
					h.largest = -1
				}
				if _, err := c.produce(ctx, topic, 0, h.batch(records("aged", agedKeys))); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return a
}

// check checks retention and compaction when all servers are upgraded.
func (a *aged) check() {
	a.c.t.Helper()
	a.c.lookup(agedDeleted, 0, a.now-day.Milliseconds(), a.fresh)
	a.c.lookup(agedDeleted, 0, a.now+2*agedBatches, a.end-agedKeys)
	a.set(agedDeleted, "retention.ms", fmt.Sprint(day.Milliseconds()))
	a.set(agedCompacted, "min.compaction.lag.ms", fmt.Sprint(day.Milliseconds()))
	a.set(agedCompacted, "min.cleanable.dirty.ratio", "0")
	a.set(agedCompacted, "cleanup.policy", "compact")
	a.c.eventually("retention deletes the old records", func(ctx context.Context) error {
		starts, ends, err := a.c.offsets(ctx, agedDeleted)
		if err != nil {
			return err
		}
		if starts[0] > a.fresh || ends[0] != a.end {
			a.c.t.Fatalf("%s has offsets %d to %d: records from %d on are minutes old, and must not be deleted", agedDeleted, starts[0], ends[0], a.fresh)
		}
		if starts[0] < a.fresh/2 {
			return fmt.Errorf("the log still starts at %d", starts[0])
		}
		return nil
	})
	a.set(agedDeleted, "retention.ms", "-1") // The cluster must match its export again.
	a.c.eventually("compaction removes the old records that have been replaced", func(context.Context) error {
		got, err := a.c.read(agedCompacted, map[int32]int64{0: 0}, map[int32]int64{0: a.end})
		if err != nil {
			return err
		}
		for offset := a.fresh; offset < a.end; offset++ {
			if got[0][offset] == nil {
				a.c.t.Fatalf("%s has no record at %d: it is minutes old, and min.compaction.lag.ms is a day", agedCompacted, offset)
			}
		}
		if old := int64(len(got[0])) - (a.end - a.fresh); old > a.fresh/2 {
			return fmt.Errorf("%d of %d still exist", old, a.fresh)
		}
		return nil
	})
}

// lookup fails unless the first record at or after a time has the offset.
func (c *cluster) lookup(topic string, part int32, at, want int64) {
	c.t.Helper()
	c.eventually("a lookup by time", func(ctx context.Context) error {
		listed, err := c.admin.ListOffsetsAfterMilli(ctx, at, topic)
		if err == nil {
			err = listed.Error()
		}
		if err != nil {
			return err
		}
		if o, _ := listed.Lookup(topic, part); o.Offset != want {
			c.t.Fatalf("%s: the first record of %s-%d at or after %d is at %d, want %d", c.versions(), topic, part, at, o.Offset, want)
		}
		return nil
	})
}

func (a *aged) set(topic, name, value string) {
	a.c.t.Helper()
	a.c.eventually(topic+" gets "+name+"="+value, func(ctx context.Context) error {
		all, err := a.c.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: name, Value: kmsg.StringPtr(value)}}, topic)
		if err == nil {
			for _, r := range all {
				err = r.Err
			}
		}
		return err
	})
}
