package broker

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// slowMetadata is a controller whose first read of the metadata fails. The later ones succeed.
type slowMetadata struct {
	*fleetNode
	reads atomic.Int64
}

func (s *slowMetadata) Read(ctx context.Context) (*metadata.Image, error) {
	if s.reads.Add(1) == 1 {
		return nil, context.DeadlineExceeded
	}
	return s.fleetNode.Read(ctx)
}

// A node lacks a new topic while the metadata has no leader, and refuses a batch with an error that
// clients retry. The next batch is in the socket already, and must not be written first.
func TestABatchOvertakesNoneWhoseTopicItsOwnNodeDidNotKnow(t *testing.T) {
	for version, want := range map[int16]int16{9: 3, 13: 100} {
		f := newFleet(t, 2, func(_ int32, c *Config) {
			c.Controller = &slowMetadata{fleetNode: c.Controller.(*fleetNode)}
		})
		old := f.topic("old", 1, 1)
		f.nodes[2].keep(f.nodes[2].Image())
		topic := f.topic("t", 1, 1)
		request := func(to *metadata.Topic) *kmsg.ProduceRequest {
			return produceReq(to, 0, batch(t, "x", 1), -1)
		}
		c := f.nodes[2].dial(t, "one")
		one, other := request(topic), request(old)
		a, b := c.send(version, one), c.send(version, other)
		c.send(version, request(topic))
		if p := firstProduced(recv[*kmsg.ProduceResponse](c, a, one)); p.ErrorCode != want {
			t.Fatalf("v%d, first batch: error %d", version, p.ErrorCode)
		}
		if p := firstProduced(recv[*kmsg.ProduceResponse](c, b, other)); p.ErrorCode != 0 {
			t.Errorf("v%d, another topic: error %d", version, p.ErrorCode)
		}
		if _, _, err := c.frame(); err == nil {
			t.Errorf("v%d: the second batch was answered", version)
		}
		c = f.nodes[2].dial(t, "one")
		p := firstProduced(ask[*kmsg.ProduceResponse](c, version, request(topic)))
		if p.ErrorCode != 0 || p.BaseOffset != 0 {
			t.Errorf("v%d, first batch again: error %d, offset %d", version, p.ErrorCode, p.BaseOffset)
		}
	}
}
