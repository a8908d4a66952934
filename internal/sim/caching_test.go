package sim

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// startCaching starts a cluster with the topic t, which has write.caching.
func (w *walk) startCaching(nodes int, partitions int32, replicas int16, configs ...string) {
	w.Script = newScript(nodes, w.seed, func(s *settings) {
		s.racks, s.retention, s.extent = true, 7*24*time.Hour, engine.Pick[int64](w.r, 1, math.MaxInt64)
		s.limits.FlushInterval = engine.Pick(w.r, 30*ms, 2*time.Second)
		s.segment.SegmentBytes = engine.Pick[int64](w.r, 2<<10, 64<<10)
	})
	w.must(w.Run(time.Second))
	w.asClient(func(c *clients.Client) {
		for {
			if code, err := c.CreateWith("t", partitions, replicas, append(configs, "write.caching", "true")); err == nil && code == nil {
				return
			}
			c.Sleep(50 * ms)
		}
	})
}

// One machine at a time loses power, and with it records that it has acknowledged. Meanwhile other
// nodes are killed, links fail and partitions move. No client may lose a record.
func TestRandomPowerCutsOfOneNodeLoseNoCachedRecord(t *testing.T) {
	long.Test(t)
	walks(t, long.Or[uint64](1, 6), func(w *walk) {
		w.startCaching(3+w.r.IntN(2), 2, 3)
		var n *clients.Numbered
		w.asClient(func(c *clients.Client) { n = c.NewNumbered("t", "only life", 2, 3) })
		n.Start(true)
		for range long.Or(4, 10) {
			w.heal()
			w.must(w.Run(time.Second + time.Duration(w.r.IntN(2000))*ms)) // the survivors of the last cut sync
			a, b := w.node(), w.node()
			switch w.r.IntN(4) {
			case 0:
				w.move("t", w.r.Int32N(2), w.draw(3))
			case 1, 2:
				pair := w.draw(2)
				w.breakLink(pair[0], pair[1]) // a replica may fall behind
			}
			w.must(w.Run(time.Duration(w.r.IntN(300)) * ms))
			w.say("the power of node %d fails", a.ID)
			if w.Power(a.ID); a != b && w.r.IntN(2) == 0 {
				w.say("node %d is killed", b.ID)
				w.Kill(b.ID)
			}
			w.must(w.Start(a.ID))
			w.must(w.Run(time.Duration(w.r.IntN(2000)) * ms))
		}
		w.heal()
		n.Stopped = true
		if !w.w.Run(5*time.Minute, n.Ended) {
			w.t.Fatalf("these clients do not come to their end: %q (%v)%s", n.Open(), w.w.Failed, w.w.Describe())
		}
		broken, _ := n.Violations()
		for _, b := range broken {
			w.t.Error(b)
		}
	})
}

// All machines lose power, again and again. Only the records of the last moments may be lost, the
// new leader says from which offset on, and the replicas stay equal.
func TestRandomPowerCutsOfAllLoseOnlyTheLastCachedRecords(t *testing.T) {
	long.Test(t)
	const atRisk = 150 * ms // the default of flush.ms, and the time that a sync takes
	lost := 0
	walks(t, long.Or[uint64](2, 6), func(w *walk) {
		replicas := engine.Pick[int16](w.r, 3, 3, 3, 1)
		w.startCaching(3, 1, replicas)
		w.w.Model.Rules.Forgets = true
		for round := range 8 {
			type ack struct {
				offset int64
				value  string
				at     time.Time
			}
			var acks []ack
			leader, _, err := w.Leader("t")
			w.must(err)
			w.must(w.Run(500 * ms)) // the nodes know that the others are alive
			w.w.NewClient(func(c *clients.Client) {
				k := c.Dial(leader)
				defer k.Close()
				for i := 0; ; i++ {
					a, b := ack{value: fmt.Sprint("round ", round, " record ", i, strings.Repeat(".", c.Rand.IntN(300)))}, record.NewBuilder()
					b.ProducerID, b.ProducerEpoch, b.BaseSequence = int64(100+round), 0, int32(i)
					b.Add(epochTime(w.Script), nil, []byte(a.value))
					if _, err := fmt.Sscanf(write(k, "t", b), "offset %d", &a.offset); err != nil {
						return
					}
					a.at = w.w.Clock.Now()
					acks = append(acks, a)
				}
			})
			w.must(w.Run(time.Duration(200+w.r.IntN(300)) * ms))
			cut := w.w.Clock.Now()
			for _, n := range w.w.Nodes {
				w.Power(n.ID)
			}
			w.w.mayBeLostFrom = -1
			w.startAll()
			leader, _, err = w.Leader("t")
			w.must(err)
			w.must(w.Equal("t"))
			read := func(n *engine.Node, from int64) []byte {
				p := w.replica(n, "t")
				if p == nil || from >= p.HighWatermark() {
					return nil
				}
				raw, err := checks.ReadReplica(p, from, p.HighWatermark())
				w.must(err)
				return raw
			}
			for _, n := range w.w.Nodes {
				if w.replica(n, "t") != nil && !bytes.Equal(read(n, 0), read(w.w.Nodes[leader-1], 0)) {
					w.t.Fatalf("round %d: node %d has other bytes than the leader", round, n.ID)
				}
			}
			for _, a := range acks {
				raw := read(w.w.Nodes[leader-1], a.offset)
				if h, err := record.ParseHeader(raw); err == nil && bytes.Contains(raw[:h.Size()], []byte(a.value)) {
					continue
				}
				lost++
				if from := w.w.mayBeLostFrom; raw != nil || cut.Sub(a.at) > atRisk || from < 0 || from > a.offset {
					w.t.Fatalf("round %d: offset %d is lost, acknowledged %v before the cut; reported from %d", round, a.offset, cut.Sub(a.at), from)
				}
			}
		}
	})
	if lost == 0 {
		t.Error("no record was lost: nothing was cached")
	}
}

// setConfig sets a config of the topic t.
func (s trial) setConfig(name, value string) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.SetVersion(1)
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	s.asClient(func(c *clients.Client) {
		for ; ; c.Sleep(50 * ms) {
			k := c.AnyNode()
			if k == nil {
				continue
			}
			resp, err := k.Ask(req, nil)
			if k.Close(); err == nil && resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode == 0 {
				return
			}
		}
	})
}

// An operator has turned unclean elections off again. Two replicas of three then lose cached
// records, and start while the metadata have no leader. Their saved metadata lack the last change,
// because its commit index was never written. They must wait for the third replica.
func TestNoUncleanElectionByOldConfigs(t *testing.T) {
	s := trial{t: t, Script: newScript(5, 1, func(s *settings) { s.metaEntries, s.extent = 1000, math.MaxInt64 })}
	t.Cleanup(s.Close)
	s.must(s.Run(time.Second))
	s.must(s.Topic("t", 1, 3, "", 3, 1, 2))
	s.must(s.Transfer("t", 3))
	s.setConfig("write.caching", "true")
	s.setConfig("flush.ms", "1000")
	s.setConfig("unclean.leader.election.enable", "true")
	s.setConfig("unclean.leader.election.enable", "false")
	s.must(s.Run(time.Second))
	acked := 0
	s.w.NewClient(func(c *clients.Client) {
		k := c.Dial(3)
		defer k.Close()
		for write(k, "t", s.batch(int32(acked), "v")) == fmt.Sprint("offset ", acked) {
			acked++
		}
	})
	s.must(s.Run(300 * ms))
	for _, n := range s.w.Nodes[:2] {
		n.PowerCutWith(vfs.LoseUnsynced())
	}
	s.must(s.Run(2 * time.Second)) // Node 3 syncs.
	for _, n := range s.w.Nodes[2:] {
		n.PowerCutWith(vfs.LoseUnsynced())
	}
	s.must(s.Start(1))
	s.must(s.Start(2))
	s.must(s.Run(10 * time.Second))
	if node, _, ok := s.leads("t"); ok {
		t.Fatalf("node %d leads with %d of %d records", node, s.replica(s.w.Nodes[node-1], "t").HighWatermark(), acked)
	}

	// The operator may still allow the election, once the metadata have a leader.
	s.must(s.Start(4))
	s.must(s.Run(5 * time.Second))
	if node, _, ok := s.leads("t"); ok {
		t.Fatalf("node %d leads without node 3", node)
	}
	s.w.Model.Rules.Forgets = true
	s.setConfig("unclean.leader.election.enable", "true")
	_, _, err := s.Leader("t")
	s.must(err)
}
