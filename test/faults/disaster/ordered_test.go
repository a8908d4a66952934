package disaster

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ordered has jobs that a share group works off in the order of their keys. The first job is for next
// month, so the group's start never moves, and only the finished ranges tell its position.
type ordered struct{}

const orderedKeys = 3

func (ordered) setUp(c *cluster) {
	c.run("topic create bills -p 1 --config message.timestamp.after.max.ms=60d")
	c.run("topic create receipts -p 1")
	c.run("config alter group:billing --set share.auto.offset.reset=earliest --set share.order=key --set share.delivery.delay.ms=0",
		"--set", "share.keep.unfinished=bills:90d", "--set", "share.record.lock.duration.ms=15s")
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	cl := c.client(ctx)
	c.until(func() error {
		later := &kgo.Record{Topic: "bills", Key: []byte("later"), Value: []byte("later"), Timestamp: time.Now().AddDate(0, 1, 0)}
		return cl.ProduceSync(ctx, later).FirstErr()
	})
}

func (ordered) work(ctx context.Context, c *cluster, l *ledger) {
	var worker sync.WaitGroup
	defer worker.Wait()
	worker.Go(func() { workOnBills(ctx, c, 3*pace, l.note) })
	cl := c.client(ctx)
	for n := 0; pause(ctx, 2*pace); n++ {
		_ = produce(ctx, cl, "bills", strconv.Itoa(n%orderedKeys), fmt.Sprint(l.run, n)) // The check takes the jobs from their topic.
	}
}

// workOnBills writes a receipt for each job. It lets some fail once, which later jobs must not overtake.
func workOnBills(ctx context.Context, c *cluster, each time.Duration, done func(id string)) {
	cl := c.client(ctx, kgo.ShareGroup("billing"), kgo.ConsumeTopics("bills"), kgo.ProducerLinger(0))
	last := map[string]int64{}
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(job *kgo.Record) {
			key, id := string(job.Key), string(job.Value)
			if job.Offset < last[key] || job.Timestamp.After(time.Now()) {
				c.t.Errorf("job %s at offset %d comes before its time, or after offset %d of its key", id, job.Offset, last[key])
			}
			last[key] = job.Offset
			if strings.HasSuffix(id, "7") && job.DeliveryCount() == 1 || !pause(ctx, each) || produce(ctx, cl, "receipts", id, "done") != nil {
				job.Ack(kgo.AckRelease)
				return
			}
			job.Ack(kgo.AckAccept)
			done(id)
		})
	}
}

// awaitPosition waits until a standby knows of finished jobs. The positions that a link installs first
// may end before them, because the mirror is still empty.
func (ordered) awaitPosition(c *cluster) {
	c.until(func() error {
		var groups []struct{ Partitions []struct{ End, Lag int64 } }
		c.must(json.Unmarshal([]byte(c.run("group describe billing -o json")), &groups))
		if at := groups[0].Partitions; len(at) == 0 || at[0].Lag < 0 || at[0].End-at[0].Lag < 10 {
			return fmt.Errorf("too few jobs count as finished: %+v", at)
		}
		return nil
	})
}

func (ordered) check(c *cluster, l *ledger, p promise) {
	c.shows("config show group:billing", "share.keep.unfinished bills:90d")
	bills := c.read("bills")
	delete(bills, "later")
	receipts := l.checkKept(c, "receipts", p)

	ctx, cancel := context.WithCancel(c.t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer cancel()
	worker.Go(func() { workOnBills(ctx, c, 0, func(string) {}) })
	c.until(func() error {
		if out := c.run("group describe billing"); !strings.Contains(out, "lag 1\nwaiting: 1 for their time") {
			return fmt.Errorf("other jobs than the one for next month are left:\n%s", out)
		}
		receipts = c.read("receipts")
		return nil
	})
	for _, ids := range bills {
		for _, id := range ids {
			if receipts[id] == nil {
				c.t.Errorf("job %s has no receipt", id)
			}
		}
	}
	for _, id := range l.before(p.keeps) {
		if len(receipts[id]) == 1 {
			return
		}
	}
	c.t.Error("all finished jobs behind the one for next month were done again")
}
