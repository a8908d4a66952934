package sim

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/service/link"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// tap sees the requests to the source, and answers those for which it returns anything.
type tap func(c tapped, req kmsg.Request) (kmsg.Response, error)

type tapped struct {
	link.Conn
	clock clock.Clock
	tap   *tap
}

func (c tapped) Ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if *c.tap != nil {
		if resp, err := (*c.tap)(c, req); resp != nil || err != nil {
			return resp, err
		}
	}
	return c.Conn.Ask(ctx, req)
}

func (p *tap) install(cfg *engine.Config) {
	tune := cfg.Tune
	cfg.Tune = func(t *nodepkg.Tuning) {
		tune(t)
		links := t.Links
		t.Links = func(c *link.Config) {
			links(c)
			dial := c.Dial
			c.Dial = func(ctx context.Context, name, addr string) (link.Conn, error) {
				conn, err := dial(ctx, name, addr)
				return tapped{conn, c.Clock, p}, err
			}
		}
	}
}

func TestAMirrorStopsAtASourceThatWasRestoredWithTheSameEpoch(t *testing.T) {
	for kind, write := range map[string]func(*source.Partition, string){
		"record": func(p *source.Partition, value string) { p.Append(record.NewBuilder().Add(1, nil, []byte(value))) },
		"marker": func(p *source.Partition, _ string) { p.Finish(1, true) },
	} {
		for _, away := range []string{"paused", "down"} {
			t.Run(kind+" "+away, func(t *testing.T) {
				mirrored(t, "delete", func(l *linked, p *source.Partition) {
					write(p, "old")
					end := p.End
					l.replicas(3, "t", 0, end)
					if l.source.Down = away == "down"; !l.source.Down {
						l.execute(adminapi.LinkCommand{Verb: "pause"}, "")
					}
					l.Sleep(time.Second)
					p.Batches, p.End, l.source.Down = p.Batches[:10], end-1, false
					write(p, "new")
					writeBatches(p, 3)
					l.execute(adminapi.LinkCommand{Verb: "resume"}, "")
					l.awaitStatus("restored from a copy")
					l.require(l.replicas(1, "t", 0, end)[0].HighWatermark() == end, "the mirror has gone on")
				})
			})
		}
	}
}

func TestADeletedSourceStaysAFailureWhileItIsDown(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		delete(l.source.Topics, "t")
		l.Sleep(2 * time.Second)
		l.source.Down = true
		l.Sleep(5 * time.Second)
		l.awaitStatus("Failure:partition 0: the topic was deleted")
	})
}

// lateFetches is a tap that answers fetches late, even if they were cancelled.
func lateFetches(c tapped, req kmsg.Request) (kmsg.Response, error) {
	if req.Key() != kmsg.Fetch.Int16() {
		return nil, nil
	}
	_ = clock.Sleep(context.Background(), c.clock, 2*time.Second)
	return c.Conn.Ask(context.Background(), req)
}

func TestALateAnswerDoesNotTrimAPromotedTopic(t *testing.T) {
	var see tap
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		see = lateFetches
		l.Sleep(linkLimits.Tick)
		l.promote("t", true, 0)
		p.Trim(p.End)
		l.Sleep(3 * time.Second)
		l.require(l.replicas(1, "t", 0, p.End)[0].LogStart() == 0, "the promoted topic has lost its records")
	}, see.install)
}

func TestSkippedOffsetsAreNoCompactionToAnAdoptedTopic(t *testing.T) {
	var see tap
	mirrored(t, "compact", func(l *linked, p *source.Partition) {
		l.promote("t", false, 0)
		theirs := metadata.Mirror{
			Cluster: l.w.LatestImage().ClusterID, Topic: l.topic("t").ID, Stage: metadata.Promoted,
			Ends: []int64{p.End}, Forced: true, Skip: 1e8, PromotedAt: 1,
		}
		see = func(_ tapped, req kmsg.Request) (kmsg.Response, error) {
			if req.Key() != kmsg.DescribeCluster.Int16() {
				return nil, nil
			}
			return &kmsg.DescribeClusterResponse{UnknownTags: linksTag([]adminapi.LinkStatus{{Mirrors: []adminapi.MirrorStatus{{Name: "t", Mirror: theirs}}}})}, nil
		}
		p.End += theirs.Skip
		writeBatches(p, 3)
		l.execute(adminapi.LinkCommand{Verb: "adopt", Topics: []string{"t"}}, "")
		l.compare(l.replicas(3, "t", 0, p.End)[0], p, p.End)
		l.promote("t", false, 0)
		l.require(l.produce("t", 0, 0) == p.End, "a planned promotion skips offsets")
	}, see.install)
}

func TestTheFillersOfOneAnswerAreBounded(t *testing.T) {
	var see tap
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		var last, leap int64
		see = func(_ tapped, req kmsg.Request) (kmsg.Response, error) {
			if r, ok := req.(*kmsg.FetchRequest); ok && len(r.Topics) > 0 {
				at := r.Topics[0].Partitions[0].FetchOffset
				last, leap = at, max(leap, at-last)
			}
			return nil, nil
		}
		for range 4 {
			p.End += partition.MaxGap
			p.Append(record.NewBuilder().Add(1, nil, nil))
		}
		l.replicas(3, "t", 0, p.End)
		l.Sleep(time.Second)
		l.require(last == p.End && leap < 2*partition.MaxGap, "one answer has added %d offsets", leap)
	}, see.install)
}

func TestVerifyAsksTheSourceWhatIsMissing(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		l.execute(adminapi.LinkCommand{Verb: "pause"}, "")
		l.Sleep(time.Second)
		end := p.End
		writeBatches(p, 3)
		l.source.Grow("t", 0)
		c := l.execute(adminapi.LinkCommand{Verb: "verify", Topics: []string{"t"}}, "").Compared
		l.require(c.Lag == p.End-end && strings.Contains(c.Difference, "has 2 partitions"), "%+v", c)
	})
}

func TestALinkNamesTheGroupsThatItDoesNotCopy(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		l.Sleep(2 * time.Second)
		for _, id := range []string{"shop", "trial"} {
			l.commit(id, "t", 1)
			l.source.Commit(id, "t", 0, 7)
		}
		l.awaitStatus(`the groups ["shop" "trial"] have read t here`)
		askAny(l, &kmsg.DeleteGroupsRequest{Groups: []string{"trial"}}, func(resp *kmsg.DeleteGroupsResponse) error {
			if code := resp.Groups[0].ErrorCode; code != 0 {
				return fmt.Errorf("deleting the group gets the code %d", code)
			}
			return nil
		})
		note := l.promote("t", false, 0).Note
		l.require(strings.Contains(note, `the groups ["shop"] have read it here`), "the promotion says %q", note)
		l.require(l.committed("trial", "t", 0).Offset == 7, "the remedy does not help")
	})
}

func TestALateRefusalDoesNotHoldAnIdleMirrorUp(t *testing.T) {
	var see tap
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		see = lateFetches
		l.Sleep(linkLimits.Tick)
		l.execute(adminapi.LinkCommand{Verb: "pause"}, "")
		l.Sleep(linkLimits.Tick)
		see = nil
		p.Elect()
		l.execute(adminapi.LinkCommand{Verb: "resume"}, "")
		l.Sleep(3 * time.Second)
		l.promote("t", false, 0)
	}, see.install)
}
