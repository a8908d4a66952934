package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// idleRemote is remote replication that holds no batch.
type idleRemote struct{}

func (idleRemote) Accepts(uint64, int64, time.Duration) bool { return false }

// A producer that pipelines without idempotence is never refused, and forwarded batches skip the bucket.
func TestAForwardedBatchNamesItsLeaderForRemoteReplication(t *testing.T) {
	for name, c := range map[string]struct {
		enabled   string
		remote    bool
		changeAge time.Duration
		named     bool
	}{
		"the change is old":      {enabled: "true", remote: true, changeAge: time.Nanosecond, named: true},
		"the change is recent":   {enabled: "true", remote: true, changeAge: time.Hour},
		"the topic is ordinary":  {enabled: "false", remote: true, changeAge: time.Nanosecond},
		"the node has no bucket": {enabled: "true", changeAge: time.Nanosecond},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 2, func(_ int32, cfg *Config) {
				cfg.LeaderChangeAge = c.changeAge
				if c.remote {
					cfg.Remote = idleRemote{}
				}
			})
			topic := f.topic("t", 1, 1)
			topic.Configs = map[string]string{config.RemoteReplication: c.enabled}
			part := f.part("t", 0)
			part.hold = true
			producer := f.nodes[1].dial(t)
			req := produceReq(topic, 0, batch(t, "a", 1), -1)

			pipelined := []int32{producer.send(10, req), producer.send(10, req)}
			poll.Until(t, time.Minute, "both batches are in flight", func() bool {
				part.mu.Lock()
				defer part.mu.Unlock()
				return len(part.held) == 2
			})
			part.release()
			for _, id := range pipelined {
				if p := firstProduced(recv[*kmsg.ProduceResponse](producer, id, req)); p.CurrentLeader.LeaderID != -1 {
					t.Fatalf("the leader itself answers %+v", p)
				}
			}

			f.lead(part, 2, 4)
			ask[*kmsg.ProduceResponse](producer, 10, req) // The change's age counts from here.
			resp := ask[*kmsg.ProduceResponse](producer, 10, req)

			p := firstProduced(resp)
			if p.ErrorCode != 0 || p.BaseOffset != 3 {
				t.Fatalf("the batch was not forwarded: %+v", p)
			}
			named := p.CurrentLeader.LeaderID == 2 && p.CurrentLeader.LeaderEpoch == 4
			if named != c.named || (len(resp.Brokers) == 1) != c.named {
				t.Errorf("the response names %+v at %+v", p.CurrentLeader, resp.Brokers)
			}
		})
	}
}
