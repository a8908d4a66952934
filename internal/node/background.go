package node

import (
	"strconv"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/cleaner"
	"github.com/chronik-go/chronik/internal/partition/scrub"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

func (c *Core) newScrubber() *scrub.Scrubber {
	return scrub.New(scrub.Config{
		Log: c.env.WAL, Partitions: c.partitions.Partitions, Partition: c.partitions.Group, Clock: c.env.Clock, Logger: c.log,
		Rate:     func() int64 { return c.configs.number(config.ScrubRate) },
		Interval: func() time.Duration { return millis(c.configs.number(config.ScrubInterval)) },
		OnLog:    func(h wal.Hit) { c.reconciler.LogDamaged(h) },
		AskCheckpoint: func(log uint64) bool {
			c.partitions.Pinned(log, 0)
			return log != metadata.MetadataGroup
		},
	})
}

// scrub runs the scrubber until the core closes. A pass reads only the partitions that are open
// when it begins.
func (c *Core) scrub() {
	if c.reconciler.Await(c.ctx, c.metadata.Image().Index) != nil {
		return
	}
	for {
		wait := c.scrubber.Step()
		if err := clock.Sleep(c.ctx, c.env.Clock, wait); err != nil {
			return
		}
	}
}

func (c *Core) newCleaner() *cleaner.Cleaner {
	return cleaner.New(cleaner.Config{
		Memory:     c.memory.setCleaner,
		Partitions: cleaner.Of(c.partitions), Clock: c.env.Clock, Logger: c.log,
		Settings: c.cleanerSettings,
		Full:     func() bool { return c.space.Writable() != nil },
	})
}

// cleanerSettings returns the settings in force. Nothing is compacted unless the image is current, because an
// operator may have turned a topic's compaction off since. Compaction also waits while the nodes disagree on the time,
// because compaction lags and tombstone ages depend on it. It continues while a small cluster postpones deletion.
func (c *Core) cleanerSettings() cleaner.Settings {
	timeUsable := c.timesync.Settled() || c.timesync.Status().Nodes[0].Postponed > 0
	current := c.configs.current() && timeUsable

	l := layers(c.cfg, c.configs.static, c.metadata.Image())
	rate, _ := strconv.ParseFloat(l.BrokerValue(config.CleanerRate), 64) // the value was validated when it was set
	return cleaner.Settings{
		Enabled: current && !strings.EqualFold(strings.TrimSpace(l.BrokerValue("log.cleaner.enable")), "false"), BytesPerSecond: rate,
		MapBytes:  c.cleanerMemory(),
		StepBytes: c.configs.number(config.CleanerStepBytes),
		Backoff:   config.Milliseconds(c.configs.number(config.CleanerBackoff)),
	}
}

// cleanerMemory returns the configured size of the offset map, or the node's own limit while the config has its
// default value.
func (c *Core) cleanerMemory() int64 {
	if n := c.configs.number(config.CleanerMapBytes); n != config.DefaultCleanerMemory {
		return n
	}
	return c.cfg.Limits.CleanerMemory
}

// compact runs the cleaner until the core closes.
func (c *Core) compact() {
	defer c.cleaner.Close()
	for clock.Sleep(c.ctx, c.env.Clock, max(c.cleaner.Step(), 0)) == nil {
	}
}

// gossipRefresh is how often the full gossip state is sent again.
const gossipRefresh = 5 * time.Second

// gossip tells peers which partitions this node leads: each change at once, and everything at
// intervals.
func (c *Core) gossip() {
	refresh, stop := clock.After(c.env.Clock, gossipRefresh)
	for {
		switch clock.Select(c.env.Clock, c.view.Wake(), refresh, c.ctx.Done()) {
		case 0:
			c.view.Step()
		case 1:
			c.view.Refresh()
			refresh, stop = clock.After(c.env.Clock, gossipRefresh)
		default:
			stop()
			return
		}
	}
}
