package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/transport"
)

// For a minute the metadata lacks the only member that has the right records.
func TestOutdatedMetadataDoesNotLetWrongRecordsSpread(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	c.leader.recut(8, 12, 4, 4)
	c.unlisted = c.nodes[1]
	c.nodes[2].damageAt(8)
	c.advance(time.Minute)
	c.unlisted = nil
	c.wantOutvoted(want)
}

// The only source with the right records answers each request, but after the first timeout.
func TestASlowSourceDoesNotLetWrongRecordsSpread(t *testing.T) {
	for _, delay := range []time.Duration{6 * time.Second, 45 * time.Second} {
		c := withReplicas(t, 3, 3)
		want := c.leader.values()
		c.leader.recut(8, 12, 4, 4)
		c.drop = func(env transport.Envelope) (copies int) {
			if env.Kind != transport.KindDeltaChunk || env.From != 101 {
				return 1
			}
			env.Body = slices.Clone(env.Body)
			late := message{to: int(env.To - 100), from: 1, env: env}
			c.clk.AfterFunc(delay, func() { c.net = append(c.net, late) })
			return 0
		}
		c.nodes[2].damageAt(8)
		c.advance(10 * time.Minute)
		c.nodes[2].wantRepaired(want)
		c.drop = nil
		c.wantOutvoted(want)
	}
}

// One replica is down for long. The others can't tell which of them has the wrong records.
func TestARepairWithAnotherSumWaitsForAThirdReplica(t *testing.T) {
	for name, wrong := range map[string]int{"the source": 0, "the damaged replica": 2} {
		t.Run(name, func(t *testing.T) {
			c := withReplicas(t, 3, 3)
			want, absent := c.leader.values(), c.nodes[1]
			c.nodes[wrong].recut(8, 12, 4, 4)
			absent.down(1, false)
			c.nodes[2].damageAt(8)
			c.advance(10 * time.Minute)
			absent.open()
			absent.apply()
			c.wantOutvoted(want)
		})
	}
}

// The right source supplies the first of two batches, and then misses one request's timeout. It is
// doubted for the other source's batch, so the next attempt does not ask it.
func TestAMixedRebuildDoesNotLetWrongRecordsSpread(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want, chunks := c.leader.values(), 0
	c.leader.recut(24, 28, 4, 4)
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaChunk && env.From == 101 {
			if chunks++; chunks > 1 {
				return 0
			}
		}
		return 1
	}
	c.nodes[2].damageAt(24)
	c.nodes[2].damageAt(8)
	c.advance(6 * time.Second)
	c.drop = nil
	c.wantOutvoted(want)
}

// A move has copied a replica's wrong records, and removes that replica between two attempts.
func TestARemovedSourceDoesNotCountForAMajority(t *testing.T) {
	c := withReplicas(t, 4, 4)
	want := c.leader.values()
	c.nodes[1].recut(8, 12, 4, 4)
	c.nodes[2].recut(8, 12, 4, 4)
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaRequest && env.To == 102 {
			c.removed = c.nodes[1]
		}
		return 1
	}
	c.leader.damageAt(8)
	c.leader.wantRepaired(want)
}

// A replica that is down is replaced during an attempt, which has not asked the new one.
func TestARepairWithAnotherSumAsksANewSource(t *testing.T) {
	c := withReplicas(t, 4, 4)
	want, chunks := c.leader.values(), 0
	c.leader.recut(8, 12, 4, 4)
	c.removed = c.nodes[3]
	c.nodes[1].down(1, false)
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaChunk {
			if chunks++; chunks == 3 {
				c.removed = c.nodes[1]
			}
		}
		return 1
	}
	c.nodes[2].damageAt(8)
	c.nodes[2].wantRepaired(want)
}

// A wrong supplier is removed, and the metadata lacks the only other member for a minute.
func TestARepairWaitsForAnUnlistedMemberAfterItsSupplierWasRemoved(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	c.nodes[1].recut(8, 12, 4, 4)
	c.unlisted = c.nodes[2]
	c.drop = func(env transport.Envelope) (copies int) {
		if env.Kind == transport.KindDeltaChunk {
			c.removed = c.nodes[1]
		}
		return 1
	}
	c.leader.damageAt(8)
	c.advance(time.Minute)
	c.unlisted = nil
	c.leader.wantRepaired(want)
}

// For a minute a follower has not applied the change that added the member with the right records.
func TestAnOutdatedRaftConfigurationDoesNotLetWrongRecordsSpread(t *testing.T) {
	c := withReplicas(t, 3, 3)
	want := c.leader.values()
	c.leader.recut(8, 12, 4, 4)
	c.addedAt = c.lastIndex() + 1
	c.nodes[2].damageAt(8)
	c.advance(time.Minute)
	c.addedAt = 0
	c.wantOutvoted(want)
}
