package sim

import (
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/sim/clients"
)

// A partition's leader loses its link to the leader of the metadata, and goes on with the third
// node. It does not learn that the topic keeps its records for ever from now on.
func TestALeaderWithOldMetadataDeletesNoRecords(t *testing.T) {
	s := trial{newScript(3, 1, func(s *settings) { s.segment.RetentionAge = 0 }), t}
	t.Cleanup(s.Close)
	s.serves(3)
	s.must(s.Topic("t", 1, 3, "delete", 2, 3, 1))
	retain := func(ms string) {
		s.asClient(func(c *clients.Client) {
			k := c.Dial(1)
			defer k.Close()
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &ms}}}}
			resp, err := k.Ask(req, nil)
			if err == nil {
				err = kerr.ErrorForCode(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
			}
			if err != nil {
				t.Errorf("retention.ms=%s: %v", ms, err)
			}
		})
	}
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
