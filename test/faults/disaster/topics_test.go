package disaster

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// padding fills a segment within seconds.
var padding = strings.Repeat("x", 32<<10)

// tiered writes events, which soon are in the bucket only.
type tiered struct{}

func (tiered) setUp(c *cluster) {
	c.run("topic create events -p 1 -c remote.storage.enable=true -c segment.bytes=1048576 -c local.retention.ms=1000")
}

func (tiered) work(ctx context.Context, c *cluster, l *ledger) {
	cl := c.client(ctx, kgo.ProducerBatchCompression(kgo.NoCompression()))
	l.repeat(ctx, 4*pace, func(_ int, id string) error { return produce(ctx, cl, "events", id, id+padding) })
}

func (tiered) check(c *cluster, l *ledger, p promise) {
	c.shows("topic describe events", "remote.storage.enable=true")
	for id, values := range l.checkKept(c, "events", p) {
		if len(values) != 1 || values[0] != id+padding {
			c.t.Fatalf("event %s is %.40q", id, values)
		}
	}
}

// compacted gives a few articles ever higher prices.
type compacted struct{}

func article(l *ledger, price int) string { return fmt.Sprint(l.run, price%10) }

func (compacted) setUp(c *cluster) {
	c.run("topic create prices -p 1 -c cleanup.policy=compact -c segment.bytes=1048576 -c min.cleanable.dirty.ratio=0.01")
}

func (compacted) work(ctx context.Context, c *cluster, l *ledger) {
	cl := c.client(ctx, kgo.ProducerBatchCompression(kgo.NoCompression()))
	l.repeat(ctx, 4*pace, func(price int, _ string) error {
		return produce(ctx, cl, "prices", article(l, price), fmt.Sprint(price, padding))
	})
}

func (compacted) check(c *cluster, l *ledger, p promise) {
	c.shows("topic describe prices", "cleanup.policy=compact")
	latest := map[string]int{}
	for key, values := range c.read("prices") {
		latest[key], _ = strconv.Atoi(strings.TrimSuffix(values[len(values)-1], padding))
	}
	for _, id := range l.before(p.keeps) {
		price, _ := strconv.Atoi(strings.TrimPrefix(id, l.run))
		if got := latest[article(l, price)]; got < price {
			c.t.Fatalf("%s has the price %d, after %d was acknowledged", article(l, price), got, price)
		}
	}
}
