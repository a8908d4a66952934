package sim

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/source"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestAStandbysGroupsSkipNoWork(t *testing.T) {
	for i := range long.Or[uint64](2, 10) {
		if r := Run(Options{Seed: (i + 1) * standbyEvery, Links: true}); r.Violation != "" {
			t.Fatalf("chronik sim --scenario links --seed %d: %s", r.Seed, r.Violation)
		}
	}
}

// awaitValue waits until a function returns a number.
func (l *linked) awaitValue(what string, want int64, get func() int64) {
	l.until(func() error {
		if got := get(); got != want {
			return fmt.Errorf("%s is %d, and not %d", what, got, want)
		}
		return nil
	})
}

func TestPositionsPassAStuckMirrorAndNameIt(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		position := func() int64 { return l.committed("shop", "t", 0).Offset }
		named := func() int64 { return int64(len(l.w.LatestImage().Links["old"].PassedOver)) }
		l.awaitValue("the position", 3, position)
		p.Write(1)
		l.source.Commit("shop", "t", 0, 5)
		l.awaitStatus("waiting for the records or open transactions of [t]")
		l.require(position() == 3, "the position has not waited")
		l.awaitValue("the position", 5, position)
		l.source.Commit("shop", "t", 0, 6)
		l.Sleep(linkLimits.Patience / 2)
		l.require(position() == 6 && named() == 1, "the position waits again, or the topic is not named")
		p.Finish(1, true)
		l.awaitValue("the number of named topics", 0, named)

		p.Write(1)
		l.awaitValue("the number of named topics", 1, named)
		l.source.Down = true
		l.restart()
		l.promote("t", true, 0)
		l.awaitStatus("may skip work whose results belong in [t]")
	})
}

func TestAShareGroupFollowsItsSourceUntilItIsUsedHere(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		for _, start := range []int64{5, 2} {
			for _, id := range []string{"follows", "moved"} {
				l.source.Shares[id] = true
				l.source.Commit(id, "t", 0, start)
				l.awaitValue("the start of "+id, start, func() int64 { return l.shareStart(id, "t") })
			}
		}
		for _, epoch := range []int32{0, -1} {
			req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "moved", MemberID: "m", MemberEpoch: epoch, SubscribedTopicNames: []string{"t"}}
			askAny(l, req, func(resp *kmsg.ShareGroupHeartbeatResponse) error { return kerr.ErrorForCode(resp.ErrorCode) })
		}
		l.restart()
		l.source.Commit("moved", "t", 0, 7)
		l.awaitStatus(`the groups ["moved"] have read t here`)
		l.execute(adminapi.LinkCommand{Verb: "promote", All: true}, "")
		l.source.Commit("follows", "t", 0, 8)
		p.Trim(1)
		l.promote("t", false, 0)
		l.require(l.shareStart("follows", "t") == 8, "the promotion has not copied the last start")
		l.require(l.shareStart("moved", "t") == 2, "the link has overwritten a group that had moved")
		l.awaitValue("the log start", 1, l.replicas(1, "t", 0, p.End)[0].LogStart)
	})
}

func TestGroupsConfigsFollowTheSource(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		for _, want := range []map[string]string{
			{config.ShareOffsetReset: "earliest", config.DeadLetterTopic: "dlq.t"}, {config.ShareOffsetReset: "latest"}, nil,
		} {
			l.source.GroupConfigs = map[string]map[string]string{"workers": want}
			l.Sleep(3 * linkLimits.TopicsEvery)
			got := l.w.LatestImage().GroupConfigs.At("workers")
			l.require(maps.Equal(got, want), "the group has %v, and %v at the source", got, want)
		}
	})
}

func TestOnlyAForcedPromotionRaisesTheIDsOfSchemas(t *testing.T) {
	for force, want := range map[bool]int32{false: 0, true: 3_000_000 + metadata.RecoveryGap} {
		mirrored(t, "delete", func(l *linked, _ *source.Partition) {
			p := l.source.Create(metadata.SchemasTopic, "compact", 0)
			for _, value := range []string{`{"id": 3000000}`, `{"id": 7}`, `no JSON`} {
				p.Append(record.NewBuilder().Add(1, []byte(value), []byte(value)))
			}
			l.replicas(3, metadata.SchemasTopic, 0, p.End)
			l.promote(metadata.SchemasTopic, force, 1e8)
			l.promote("t", true, 0)
			got := l.w.LatestImage().SchemaFloor
			l.require(got == want, "the floor is %d, and not %d", got, want)
		})
	}
}

func TestAMirrorWithoutAnIDStopsAtOtherRecords(t *testing.T) {
	for name, spoil := range map[string]func(*linked, *source.Partition){
		"truncated": func(_ *linked, p *source.Partition) { p.Truncate(p.End - 4); writeBatches(p, 10) },
		"shorter":   func(l *linked, _ *source.Partition) { l.source.Create("old", "compact", 0) },
		"longer": func(l *linked, _ *source.Partition) {
			delete(l.source.Topics, "old")
			l.Sleep(linkLimits.Tick / 2)
			writeBatches(l.source.Create("old", "compact", 0), 40)
		},
	} {
		t.Run(name, func(t *testing.T) {
			mirrored(t, "delete", func(l *linked, _ *source.Partition) {
				l.source.WithoutIDs = true
				p := l.source.Create("old", "delete", 0)
				writeBatches(p, 10)
				end := p.End
				replica := l.replicas(3, "old", 0, end)[0]
				spoil(l, p)
				l.awaitStatus("the source has truncated its log")
				l.Sleep(2 * time.Second)
				l.require(replica.HighWatermark() == end && !replica.Tier().Config().Compaction.Enabled, "the mirror has gone on")
			})
		})
	}
}

func TestAMirrorDemandsASchemaIfItsSourceDoesAndTheSchemasAreCopied(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		guard := &config.Guards[1]
		atSource := l.source.Topics["t"].Configs
		demands := func(strategy string) bool {
			l.Sleep(3 * linkLimits.TopicsEvery)
			here := l.topic("t").Configs
			return guard.On(here) && guard.StrategyOf(here) == strategy
		}
		atSource[guard.Validation] = "true"
		l.source.Create(metadata.SchemasTopic, "compact", 0)
		l.awaitStatus("[t] have schema validation enabled at the source, but not here")
		l.require(!demands(""), "the mirror demands the schemas of another registry")

		l.source.Topics[metadata.SchemasTopic].Configs[config.RegistryMark] = "true"
		atSource[guard.Strategy] = config.RecordNameStrategy
		l.require(demands(config.RecordNameStrategy), "the mirror demands no schema")
		delete(atSource, guard.Strategy)
		l.require(demands(""), "the mirror keeps a strategy that the source has removed")
		l.promote("t", false, 0)
		l.awaitStatus("[t] have schema validation enabled, and reject records until _schemas is promoted")
	})
}

// Such a group begins by its auto.offset.reset, which is latest by default, and so skips work.
func TestGroupsThatLackAPositionAreNamed(t *testing.T) {
	mirrored(t, "delete", func(l *linked, p *source.Partition) {
		l.awaitValue("the position", 3, func() int64 { return l.committed("shop", "t", 0).Offset })
		begin := func(consumers, workers string) {
			p.Write(1) // The positions wait for this transaction.
			l.source.Shares[workers] = true
			l.source.Commit(consumers, "t", 0, 4)
			l.source.Commit(workers, "t", 0, 4)
			l.awaitStatus(fmt.Sprintf("the groups [%q %q] lack offsets here", consumers, workers))
		}
		begin("a", "b")
		p.Finish(1, true)
		l.awaitStatus("Notes:[]")
		l.restart()
		begin("c", "d")
		l.source.Down = true
		l.restart()
		l.promote("t", true, 0)
		l.awaitStatus(`the groups ["c" "d"] lack offsets here`)
	})
}

func TestAFailoverWithoutTheSchemasGivesNoIDAgain(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		create := adminapi.LinkCommand{Verb: "create", Settings: metadata.LinkSettings{Topics: "t", Groups: ".*"}}
		l.execute(create, "")
		l.source.Create(metadata.SchemasTopic, "compact", 0)
		notes := fmt.Sprint(l.execute(create, "").Notes)
		l.promote("t", true, 0)
		l.require(l.w.LatestImage().SchemaFloor >= metadata.RecoveryGap, "the ids begin at 1")
		l.require(strings.Contains(notes, "the source's schemas are not copied"), "create notes %s", notes)
	})
}

func TestAForcedPromotionNamesSkippedTopicsAndTriedGroups(t *testing.T) {
	mirrored(t, "delete", func(l *linked, _ *source.Partition) {
		own := &kmsg.CreateTopicsRequest{
			Version: 4, TimeoutMillis: 1000,
			Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "results", NumPartitions: 1, ReplicationFactor: 3}},
		}
		askAny(l, own, func(resp *kmsg.CreateTopicsResponse) error { return kerr.ErrorForCode(resp.Topics[0].ErrorCode) })
		l.source.Create("results", "delete", 0)
		l.commit("shop", "t", 9)
		l.awaitStatus(`the groups ["shop"] have read t here`)
		l.source.Down = true
		l.restart()
		l.promote("t", true, 0)
		l.awaitStatus("may skip work whose results belong in [results]")
		l.awaitStatus(`the groups ["shop"] had read t before its promotion`)
	})
}
