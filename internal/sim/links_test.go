package sim

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestMirrorsEqualTheirSourceUnderFaults(t *testing.T) {
	for seed := range long.Or[uint64](2, 12) {
		if (seed+1)%standbyEvery == 0 {
			continue
		}
		r := Run(Options{Seed: seed + 1, Links: true})
		if r.Violation != "" {
			t.Fatalf("chronik sim --scenario links --seed %d: %s", r.Seed, r.Violation)
		}
		if seed < 2 && Run(Options{Seed: r.Seed, Links: true}).Hash != r.Hash {
			t.Errorf("seed %d does not repeat", r.Seed)
		}
	}
}

// mirrored runs a script once the topic "t" is level with its source.
func mirrored(t *testing.T, policy string, script func(l *linked, p *source.Partition), changes ...func(*engine.Config)) {
	t.Helper()
	defer engine.SeedRandom(1)()
	r := playLinked(Options{Seed: 1}, func(l *linked) {
		p := l.source.Create("t", policy, 0)
		writeBatches(p, 10)
		l.source.Commit("shop", "t", 0, 3)
		l.create()
		l.replicas(3, "t", 0, p.End)
		script(l, p)
	}, changes...)
	if r.Violation != "" {
		t.Fatal(r.Violation)
	}
}

func writeBatches(p *source.Partition, n int) {
	for range n {
		p.Write(source.Idempotent)
	}
}

func (l *linked) restart() {
	for _, n := range l.w.Nodes {
		n.PowerCut()
		n.RestartIn(ms)
	}
}

func TestAMirrorStopsAndSaysWhy(t *testing.T) {
	for why, spoil := range map[string]func(*linked, *source.Partition){
		"its log: its epoch":     func(_ *linked, p *source.Partition) { p.Truncate(p.End - 4); writeBatches(p, 10) },
		"it ends at offset 0":    func(_ *linked, p *source.Partition) { p.End, p.Batches = 0, nil },
		"deleted at the source":  func(l *linked, _ *source.Partition) { delete(l.source.Topics, "t") },
		"and created again":      func(l *linked, _ *source.Partition) { writeBatches(l.source.Create("t", "compact", 1000), 30) },
		"but the link is for":    func(l *linked, p *source.Partition) { l.source.ID = "another"; writeBatches(p, 1) },
		"is this cluster itself": func(l *linked, _ *source.Partition) { l.source.ID = l.w.LatestImage().ClusterID },
		"a damaged batch":        func(_ *linked, p *source.Partition) { writeBatches(p, 2); p.Batches[10][30]++ },
		"before Kafka 0.11":      func(_ *linked, p *source.Partition) { writeBatches(p, 1); p.Batches[10][16] = 1 },
		"a gap of":               func(_ *linked, p *source.Partition) { p.End += 1 << 43; writeBatches(p, 1) },
		"takes at most 16777216": func(_ *linked, p *source.Partition) { p.Append(record.NewBuilder().Add(1, nil, make([]byte, 16<<20))) },
		"below the mirror's end": func(_ *linked, p *source.Partition) {
			p.End--
			p.Append(record.NewBuilder().Add(1, nil, nil).Add(1, nil, nil))
		},
		"out of order": func(_ *linked, p *source.Partition) {
			p.Append(record.NewBuilder().AddAt(1, 1, nil, nil).AddAt(1, 1, nil, nil))
		},
		"not a transaction marker": func(_ *linked, p *source.Partition) {
			p.Append((&record.Builder{Control: true}).AddAt(0, 1, []byte{0, 0, 0, 9}, make([]byte, 6)))
		},
	} {
		t.Run(why, func(t *testing.T) {
			mirrored(t, "delete", func(l *linked, p *source.Partition) {
				end := p.End
				spoil(l, p)
				l.restart()
				l.awaitStatus(why)
				l.Sleep(2 * linkLimits.TopicsEvery)
				for _, replica := range l.replicas(3, "t", 0, end) {
					l.require(replica.HighWatermark() == end && !replica.Tier().Config().Compaction.Enabled, "the mirror has gone on")
					l.compare(replica, p, end)
				}
			})
		})
	}
}

func TestAMirrorFailsIfCompactionMayHaveOvertakenIt(t *testing.T) {
	mirrored(t, "compact", func(l *linked, p *source.Partition) {
		l.source.Topics["t"].Configs["delete.retention.ms"] = "8000"
		compact := func() {
			l.Sleep(10 * time.Second)
			writeBatches(p, 30)
			p.Compact()
			l.restart()
		}
		compact() // Being idle is no lag.
		l.replicas(3, "t", 0, p.End)
		l.execute(adminapi.LinkCommand{Verb: "pause"}, "")
		compact()
		l.execute(adminapi.LinkCommand{Verb: "resume"}, "")
		l.awaitStatus("lagged by more than delete.retention.ms")
	})
}

func TestAPromotionWaitsForTheLastRecordsAndOffsets(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		l.execute(adminapi.LinkCommand{Verb: "create", Settings: metadata.LinkSettings{Topics: "t", Rate: 10_000}}, "")
		writeBatches(p, 80)
		l.require(l.promote("t", false, 0).Ends[0] == p.End, "records are lost")
	})
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		l.execute(adminapi.LinkCommand{Verb: "create", Settings: metadata.LinkSettings{Topics: "t", Groups: "shop", Rate: 10_000}}, "")
		writeBatches(p, 60)
		l.source.Commit("shop", "t", 0, p.End)
		l.source.Commit("other", "t", 0, 1)
		m := l.promote("t", false, 0)
		l.require(m.Ends[0] == p.End && l.committed("shop", "t", 0).Offset == p.End, "the source ends at %d: %+v", p.End, m)
		l.require(l.committed("other", "t", 0).Offset == -1, "a group was copied that does not match")
	})
}

func TestAPromotionNamesAProducerThatGoesOn(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		l.execute(adminapi.LinkCommand{Verb: "delete"}, "still has the mirrors [t]")
		l.execute(adminapi.LinkCommand{Verb: "promote", Topics: []string{"x"}}, "is not a mirror")
		l.execute(adminapi.LinkCommand{Verb: "promote", All: true}, "")
		for range 20 {
			writeBatches(p, 1)
			l.Sleep(linkLimits.Tick / 2)
		}
		l.awaitStatus("a producer goes on writing to the source")
		l.produce("t", 0, kerr.PolicyViolation.Code)
		p.Write(1)
		l.execute(adminapi.LinkCommand{Verb: "promote", All: true}, "")
		l.produce("t", 0, kerr.NotEnoughReplicas.Code)
		l.awaitStatus("given up: a transaction is open")
		p.Finish(1, true)
		l.promote("t", false, 0)
		p.Finish(2, true)
		l.awaitStatus("the source has 1 offsets beyond the promotion")
		l.execute(adminapi.LinkCommand{Verb: "delete"}, "")
		l.require(l.produce("t", 0, 0) == p.End-1, "the topic goes on elsewhere")
	})
}

func TestAMirrorAndItsOffsetsExpireOnlyAfterThePromotion(t *testing.T) {
	long.Test(t)
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		l.source.Topics["t"].Configs["retention.ms"] = "1"
		l.Sleep(3 * time.Second)
		l.source.Down = true
		l.Sleep(70 * time.Second)
		replica := l.replicas(1, "t", 0, p.End)[0]
		l.compare(replica, p, p.End)
		lag := int64(0)
		for _, n := range l.w.Nodes {
			lag = max(lag, n.Process.Core.Links.Metrics()[0].LagMs)
		}
		l.require(lag/1000 == 70, "the lag is %d ms", lag)
		l.promote("t", true, 0)
		l.Sleep(50 * time.Second)
		l.require(l.committed("shop", "t", 0).Offset == 3, "the offset has expired")
		l.Sleep(20 * time.Second)
		l.require(l.committed("shop", "t", 0).Offset == -1 && replica.LogStart() > 0, "nothing expires")
	})
}

func TestALinkKeepsToItsRate(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		l.execute(adminapi.LinkCommand{Verb: "create", Settings: metadata.LinkSettings{Topics: "t", Rate: 10_000}}, "")
		writeBatches(p, 200)
		began, due := l.w.Clock.Now(), time.Duration(len(slices.Concat(p.Batches[10:]...)))*time.Second/10_000
		l.replicas(1, "t", 0, p.End)
		took := l.w.Clock.Now().Sub(began)
		l.require(took > due/2 && took < 2*due, "it took %v, and not %v", took, due)
	})
}

func TestVerifyFindsADifferentRecord(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		p.Write(1)
		p.Finish(1, false)
		l.replicas(3, "t", 0, p.End)
		verify := func() adminapi.Compared {
			return l.execute(adminapi.LinkCommand{Verb: "verify", Topics: []string{"t"}}, "").Compared
		}
		c := verify()
		l.require(c == adminapi.Compared{Next: p.End, End: p.End, Equal: int64(len(p.History))}, "%+v", c)
		p.History[len(p.History)-1].In.Producer = 9
		l.require(strings.Contains(verify().Difference, "aborted on one side"), "another outcome is not found")
		p.Batches = slices.Delete(p.Batches, 5, 6)
		l.require(strings.Contains(verify().Difference, "only one side"), "a missing batch is not found")
		p.Batches[0], _ = record.NewBuilder().Add(p.History[0].Time, []byte(p.History[0].Key), []byte("other")).Build()
		l.require(strings.Contains(verify().Difference, "offset 0 has different"), "another value is not found")
	})
}

func TestALinkCopiesAllDenialsOrNothingAndRemovesOnlyItsOwnACLs(t *testing.T) {
	acl := func(user, host string, p auth.Permission) auth.ACL {
		return auth.ACL{
			Resource: auth.Resource{Type: auth.Topic, Name: "t", Pattern: auth.Literal}, Principal: auth.User(user),
			Host: host, Operation: auth.Read, Permission: p,
		}
	}
	ann, bob, eve := acl("ann", "*", auth.Allow), acl("bob", "*", auth.Allow), acl("eve", "10.0.0.0/8", auth.Deny)
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		expect := func(atSource []auth.ACL, want ...auth.ACL) {
			l.source.ACLs = atSource
			l.Sleep(3 * linkLimits.TopicsEvery)
			got := l.w.LatestImage().ACLs.List(auth.Everything)
			l.require(slices.Equal(got, want), "with %v at the source there are %v", atSource, got)
		}
		node := l.w.Nodes[0].Process
		l.w.Spawn(node, func() { node.Core.Controller().CreateACLs(context.Background(), []auth.ACL{ann}) })
		expect([]auth.ACL{bob, eve}, ann)
		l.awaitStatus("no ACL is copied")
		expect([]auth.ACL{ann, bob}, ann, bob)
		l.restart()
		expect(nil, ann)
		expect([]auth.ACL{bob}, ann, bob)
		l.promote("t", false, 0)
		expect(nil, ann, bob)
	})
}
