package partition

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// maintained is what the manager remembers of a partition's last maintenance. Only the manager's step uses it.
type maintained struct {
	retentionAt time.Time // when retention was last looked at
	askedClean  int64     // segment.State.DurableClean at the last call of askCleaned
}

// maintain does the periodic work:
//
//  1. Stop the node if the segments have failed. Give them the topic's present configuration.
//  2. If the topic is compacted, close an old active segment, and ask how far the other replicas have compacted.
//  3. Note which producers and consumers are quiet, and whether entries of an older release may still follow.
//  4. If this replica leads, propose a later log start if retention asks for it.
//  5. Remove the files below the log start, and a staged full copy that is obsolete because entries were applied up to
//     its index. Also remove the part of a file that lies below the log start: soon (trim.go), or at once on a full disk.
func (m *Manager) maintain(p *Partition) {
	now := m.cfg.Clock.Now()
	cfg := m.topicConfig(p.topic)
	_ = p.store.With(func(l *segment.Log) error {
		p.upkeep.stopIfFailed(l)
		l.SetConfig(cfg.Segment)
		if cfg.Compaction.Enabled && l.CloseOld(now) {
			m.markDirty(p)
		}
		p.forceCompaction(l)
		p.trimIfDue(l, now)
		return nil
	})
	if cfg.Compaction.Enabled {
		m.askCleaned(p, now)
	}
	if sweep := p.machine.NoteQuiet(m.quietProducers()); sweep {
		m.enqueue(p, taskSweep)
	}
	p.upkeep.polls.age(now)
	if r := p.role.Raft(); r != nil && p.upkeep.olderEntries.possible() {
		applied := p.machine.Checkpoint(now, func(state.Size) bool { return false })
		p.upkeep.olderEntries.settle(r.Status(), applied.Term, now)
	}
	p.server.Tidy(now)
	if p.Leading() != notLeading && !p.health.Diverged() { // The timestamps of a diverged replica can't be trusted.
		if due := p.maintained.retentionAt.Add(m.cfg.Limits.RetentionInterval); !now.Before(due) {
			p.maintained.retentionAt = now
			if start := m.retention(p, clock.Expiry(m.cfg.Clock), &cfg); start > p.offsets.LogStart() {
				p.tier.submitTrim(&state.CommandProposal{Kind: state.CommandLogStart, Arg: start})
			}
		}
	}
	p.upkeep.removeOld()
	m.shorten(p)
	p.unstageUpTo(p.machine.AppliedIndex())
}

// retention returns the offset at which the log may start by the topic's configuration. Records
// that a follower has yet to fetch are kept, until the log has grown by Limits.PinBytes beyond
// retention.bytes.
func (m *Manager) retention(p *Partition, now time.Time, cfg *TopicConfig) (start int64) {
	_ = p.store.With(func(l *segment.Log) error {
		if l.State().Start > p.offsets.LogStart() {
			return nil // The oldest records are in object storage, where package tier enforces retention.
		}
		start = p.shares.Retained(p.Tier().Retention(cfg, now), func(r Retention) int64 {
			under := cfg.Segment
			under.RetentionAge = r.Age
			return min(segment.StartInOversized(l, l.RetentionStart(now, under), under), p.offsets.HighWatermark())
		})
		over := int64(0)
		if cfg.Segment.RetentionBytes >= 0 {
			over = l.Size() - cfg.Segment.RetentionBytes
		}
		if over < m.cfg.Limits.PinBytes {
			start = p.server.Pinned(now, start)
		}
		return nil
	})
	return start
}

// shorten frees the deleted part of the first segment if the disk is full.
func (m *Manager) shorten(p *Partition) {
	if m.writable(false) == nil {
		return
	}
	_ = p.store.With(func(l *segment.Log) error {
		if err := segment.Shorten(l, &m.shortening); err != nil {
			p.logger.Warn("failed to reclaim the disk space of deleted records", "error", err)
		}
		return nil
	})
}

// askCleaned asks how far the other replicas have compacted, if tombstones or markers can't be removed before that is
// known. It also asks after each pass that has kept tombstones or markers. The reason is that DeleteAt is the expiry
// time of the newest of them, which a log that keeps getting new ones never reaches.
func (m *Manager) askCleaned(p *Partition, now time.Time) {
	waits := false
	_ = p.store.With(func(l *segment.Log) error {
		at := l.State()
		waits = at.Horizon > 0 || at.DeleteAt >= 0 && (now.UnixMilli() >= at.DeleteAt || at.DurableClean != p.maintained.askedClean)
		p.maintained.askedClean = at.DurableClean
		return nil
	})
	if waits {
		p.checker.Cleaned.Ask()
	}
}

// expireProducers proposes to forget the producers that have expired, if this replica leads. Followers only keep track
// of their ages.
func (m *Manager) expireProducers(p *Partition) {
	command := p.machine.Expiry(m.cfg.Clock.Now(), m.topicConfig(p.topic).ProducerExpiry)
	if command != nil && p.machine.Leading() != notLeading {
		p.role.Submit(command)
	}
}
