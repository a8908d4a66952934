package sim

import (
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// mustHappenWithLinks is mustHappen for Options.Links.
var mustHappenWithLinks = []string{
	"planned promotions", "forced promotions", "mirrored records compared", "transactions aborted by force", "mirrors passed by the log start",
	"source: truncated", "source: recreated", "source: damaged batches", "source: sessions lost", "source: broken connections", "power cuts",
	"results found after a failover", "jobs repeated after a failover", "results in mirrors that were passed over",
}

// standbyEvery selects the script: seeds that are a multiple of it run the standby script.
const standbyEvery = 3

// linkScript returns a seed's script for Options.Links.
func linkScript(seed uint64) func(*linked) {
	if seed%standbyEvery == 0 {
		return playStandby
	}
	return playMove
}

// move is the migration script of Options.Links. While both sides have faults, it copies a plain and a compacted topic,
// and promotes them.
type move struct {
	*linked
	// topics are the source topics of the mirrors. They stay here even after the source has lost them.
	topics map[string]*source.Topic
	spoilt string // the topic whose source has diverged from its mirror
}

var movedTopics = []string{"plain", "compacted"}

func playMove(l *linked) {
	first := l.source.Create("plain", "delete", engine.Pick[int64](l.Rand, 0, 100, 5<<31))
	l.source.Create("compacted", engine.Pick(l.Rand, "compact", "compact,delete"), 0)
	l.source.Commit("early", "plain", 0, first.Start)
	m := &move{linked: l, topics: maps.Clone(l.source.Topics)}
	m.work(l.Rand.IntN(100), 0)
	l.create()
	l.source.Trouble, l.w.Noise.Drop, l.w.Noise.Dup, l.w.Noise.SnapshotCuts = engine.Pick(l.Rand, 0, 0.01, 0.04), engine.Pick(l.Rand, 0, 0.01), 0.01, 0.2
	m.disturb()
	m.work(200, 20*ms)
	l.commit("early", "plain", 1) // This group migrates to the new cluster before the promotion.
	l.produce("compacted", 0, kerr.PolicyViolation.Code)
	if l.Rand.IntN(3) == 0 {
		l.source.Grow("plain", 0)
	}
	m.work(100, 20*ms)
	failure := m.spoil()
	m.work(100, 10*ms)
	l.w.After(l.Between(0, 4*time.Second), m.heal)
	l.awaitStatus(failure)
	lost, skip := l.Rand.IntN(4) == 0, engine.Pick[int64](l.Rand, 0, 1e8, 1<<32)
	l.source.Down = lost
	for _, name := range movedTopics {
		for _, p := range l.source.Topics[name].Partitions {
			p.Write(1) // A planned promotion must wait for this transaction.
			p.Finish(2, false)
			l.w.After(l.Between(0, time.Second), func() { p.Finish(1, true) })
		}
	}
	for _, name := range movedTopics {
		l.promote(name, lost || name == m.spoilt, skip)
	}
	m.heal()
	for _, name := range movedTopics {
		m.check(name)
	}
}

// work changes the source the given number of times, with pauses of up to a duration.
func (m *move) work(steps int, pause time.Duration) {
	for r := m.Rand; steps > 0; steps-- {
		name := engine.Pick(r, movedTopics...)
		t := m.source.Topics[name]
		index := r.IntN(len(t.Partitions))
		switch p, n := t.Partitions[index], r.IntN(100); {
		case n < 65:
			p.Write(engine.Pick[int64](r, source.Idempotent, 1, 2))
		case n < 83:
			p.Finish(1+r.Int64N(2), r.IntN(3) > 0)
		case n < 92:
			m.source.Commit(engine.Pick(r, "early", "shop"), name, int32(index), p.End-r.Int64N(min(p.End, 5)+1))
		case n < 94:
			p.Elect()
		case p.Truncated:
		case n < 95 && t.Configs["cleanup.policy"] != "compact":
			p.Trim(p.End - engine.Pick[int64](r, 0, 4, 100, 200))
		case name == "compacted":
			p.Compact()
		}
		m.Sleep(m.Between(0, pause))
	}
}

// disturb gives the cluster faults until it is healed.
func (m *move) disturb() {
	w := m.w
	w.After(engine.Between(w.Rand, 200*ms, 2*time.Second), func() {
		if w.Healed {
			return
		}
		defer m.disturb()
		n, d, cut := engine.Pick(w.Rand, w.Nodes...), engine.UpTo(w.Rand, 2*time.Second), w.DrawPowerCut()
		if !n.Up() || n.Process.Paused {
			return
		}
		kind := engine.Pick(w.Rand, "kill", "power cut", "pause", "stall", "isolation", "blackout")
		switch w.Counts[engine.FaultPrefix+kind]++; kind {
		case "kill":
			n.Kill()
			n.RestartIn(d)
		case "power cut":
			n.Process.CutPowerAfter(w.Rand.IntN(30), cut)
		case "pause":
			n.PauseFor(d)
		case "stall":
			n.Process.StallAppliers(d)
		case "isolation":
			w.Network.Each(func(l *engine.Link) {
				if l.From == n || l.To == n {
					w.CutLink(l, true)
					w.After(d, func() { w.CutLink(l, false) })
				}
			})
		default:
			for _, n := range w.Nodes {
				n.PowerCut()
				n.RestartIn(d / 8)
			}
		}
	})
}

func (m *move) heal() {
	if m.source.Trouble = 0; !m.w.Healed {
		m.w.Heal()
	}
}

// spoil may make the source diverge from a mirror. It returns what the link's status must say then.
func (m *move) spoil() (failure string) {
	name := engine.Pick(m.Rand, movedTopics...)
	switch m.Rand.IntN(5) {
	case 0:
		if m.topics[name].Partitions[0].Truncate(m.replicas(1, name, 0, 0)[0].HighWatermark()) {
			m.spoilt, failure = name, "the source has truncated its log"
			m.w.Counts["source: truncated"]++
			m.work(m.Rand.IntN(200), 0) // The source's log may outgrow the mirror again before the link notices.
		}
	case 1:
		m.source.Create(name, "compact,delete", 0)
		m.spoilt, failure = name, "deleted at the source, and created again"
		m.w.Counts["source: recreated"]++
	}
	return failure
}

// check compares a promoted topic and its groups with the source.
func (m *move) check(name string) {
	m.promote(name, false, 0) // The nodes that run may have an older image.
	t, from := m.topic(name), m.topics[name]
	how := t.Mirror
	m.require(t.Configs["cleanup.policy"] == from.Configs["cleanup.policy"], "%s has the configs %v", name, t.Configs)
	m.require(how.Failed == from.Partitions[0].Truncated, "%s: %+v", name, how)
	m.require(how.Forced || len(how.Ends) == len(from.Partitions), "%s lacks a partition", name)
	m.w.Counts[map[bool]string{false: "planned promotions", true: "forced promotions"}[how.Forced]]++
	for i, end := range how.Ends {
		index, p := int32(i), from.Partitions[i]
		next := m.produce(name, index, 0)
		m.require(next >= end+how.Skip && (how.Forced || next == p.End), "%s-%d goes on at offset %d after %+v, and its source ends at %d", name, i, next, how, p.End)
		for _, replica := range m.replicas(3, name, index, next+1) {
			m.compare(replica, p, end)
			at := replica.Mirror().Position()
			m.w.Counts["transactions aborted by force"] += at.Aborted
			m.w.Counts["mirrors passed by the log start"] += int(min(at.Missed, 1))
		}
		got := m.committed("shop", name, index)
		want, has := m.source.Groups["shop"][record.TopicPartition{Topic: name, Partition: index}]
		exact := !has && got.Offset == -1 || got.Offset == want && *got.Metadata == fmt.Sprint("at ", want)
		m.require(got.LeaderEpoch == -1 && (how.Forced || exact) && (got.Offset < end || got.Offset == end+how.Skip),
			"the group has %+v in %s after %+v, and %d at the source", got, name, how, want)
	}
	if name == "plain" && how.Ends[0] > 1 {
		m.require(m.committed("early", name, 0).Offset == 1, "the link has overwritten a group that had moved")
	}
}
