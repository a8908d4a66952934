package sim

import (
	"fmt"
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// setConfigAt asks a node once to set a config of the topic t.
func (s trial) setConfigAt(node int32, name, value string) {
	s.asClient(func(c *clients.Client) {
		k := c.Dial(node)
		defer k.Close()
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}}}
		resp, err := k.Ask(req, nil)
		if err == nil {
			err = kerr.ErrorForCode(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
		}
		if err != nil {
			s.t.Errorf("%s=%s: %v", name, value, err)
		}
	})
}

// A partition's leader loses its link to the leader of the metadata, and goes on with the third
// node. It does not learn that the topic keeps its records for ever from now on.
func TestALeaderWithOldMetadataDeletesNoRecords(t *testing.T) {
	long.Test(t)
	s := trial{newScript(3, 1, func(s *settings) { s.segment.RetentionAge = 0 }), t}
	t.Cleanup(s.Close)
	s.serves(3)
	s.must(s.Topic("t", 1, 3, "delete", 2, 3, 1))
	retain := func(ms string) { s.setConfigAt(1, "retention.ms", ms) }
	s.lead(1, metadata.MetadataTopic)
	s.lead(2, "t")
	retain("5000")
	s.Cut(1, 2, true)
	retain("-1")
	if got, err := s.Put(2, "t", "kept"); err != nil || got != "offset 0" {
		t.Fatal(got, err)
	}
	s.must(s.Run(90 * time.Second))
	p := s.replica(s.w.Nodes[2], "t")
	if p.LogStart() != 0 {
		t.Fatalf("the log starts at %d, although the topic keeps its records for ever", p.LogStart())
	}
	s.Cut(1, 2, false)
	retain("5000")
	s.await("retention works again", func() bool { return p.LogStart() == 1 })
}

// The metadata change all the time, and reach a partition's leader late. The third node always has
// a later image.
func TestRetentionGoesOnWhileTheMetadataKeepChanging(t *testing.T) {
	long.Test(t)
	s := trial{newScript(3, 1, func(s *settings) { s.segment.RetentionAge = 0 }), t}
	t.Cleanup(s.Close)
	s.serves(3)
	s.must(s.Topic("t", 1, 3, "delete", 2, 3, 1))
	s.must(s.Topic("busy", 1, 3, "delete"))
	s.lead(1, metadata.MetadataTopic)
	s.lead(2, "t")
	s.setConfig("retention.ms", "5000")
	if got, err := s.Put(2, "t", "old"); err != nil || got != "offset 0" {
		t.Fatal(got, err)
	}
	s.w.Network.Link(1, 2).Delay = 100 * ms
	changes := 0
	for i := range 4 {
		s.w.NewClient(func(c *clients.Client) {
			c.Sleep(time.Duration(i) * 30 * ms)
			k := c.Dial(1)
			defer k.Close()
			for {
				changes++
				value := strconv.Itoa(changes)
				req := kmsg.NewPtrIncrementalAlterConfigsRequest()
				req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "busy",
					Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &value}}}}
				if _, err := k.Ask(req, nil); err != nil {
					return
				}
			}
		})
	}
	s.must(s.Run(90 * time.Second))
	if s.replica(s.w.Nodes[2], "t").LogStart() != 1 {
		t.Fatalf("a record is kept for 90 s with a retention of 5 s, during %d changes of another topic", changes)
	}
}

// Node 1 has no link to the leader of the metadata, and does not learn that unclean elections are
// off again. Then it misses cached records that node 2 loses. It must wait for node 3.
func TestANodeWithOldMetadataHoldsNoUncleanElection(t *testing.T) {
	s := trial{t: t, Script: newScript(5, 1, func(s *settings) {
		s.extent, s.walFile, s.segment.SegmentBytes = math.MaxInt64, 2<<20, 1<<20
		s.limits.FlushInterval = time.Minute
	})}
	t.Cleanup(s.Close)
	s.must(s.Run(time.Second))
	s.must(s.Topic("t", 1, 3, "", 3, 1, 2))
	s.lead(3, "t")
	s.lead(5, metadata.MetadataTopic)
	s.setConfig("write.caching", "true")
	s.setConfig("flush.ms", "1000")
	s.setConfig("unclean.leader.election.enable", "true")
	s.Cut(1, 5, true)
	s.setConfigAt(5, "unclean.leader.election.enable", "false")
	s.must(s.Run(3 * time.Second))
	acked := 0
	s.w.NewClient(func(c *clients.Client) {
		k := c.Dial(3)
		defer k.Close()
		for write(k, "t", s.batch(int32(acked), "v")) == fmt.Sprint("offset ", acked) {
			acked++
		}
	})
	s.await("records are written", func() bool { return acked >= 20 })
	link := s.w.Network.Link(3, 1)
	link.Loss = 1
	s.await("node 1 misses records", func() bool { return acked >= 40 })
	s.Kill(3)
	s.w.Nodes[1].PowerCutWith(vfs.LoseUnsynced())
	s.must(s.Start(2))
	s.must(s.Run(15 * time.Second))
	if node, _, ok := s.leads("t"); ok {
		end := s.replica(s.w.Nodes[node-1], "t").HighWatermark()
		t.Fatalf("node %d leads with %d of %d records", node, end, acked)
	}
	link.Loss = 0
	s.must(s.Start(3))
	node, _, err := s.Leader("t")
	s.must(err)
	p := s.replica(s.w.Nodes[node-1], "t")
	s.await("the leader has all records", func() bool { return p.HighWatermark() >= int64(acked) })
}
