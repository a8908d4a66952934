package node

import (
	"errors"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/service/erasure"
)

func (c *Core) newErasures() *erasure.Service {
	return &erasure.Service{
		Node: c.cfg.ID(), Peers: c.env.Peers, Clock: c.env.Clock, Partitions: c.partitions, Compact: c.compactSoon,
	}
}

// compactSoon implements erasure.Service.Compact.
func (c *Core) compactSoon() error {
	if c.space.Writable() != nil {
		return errors.New("its disk is too full for compaction")
	}
	if !c.cleanerSettings().Enabled {
		return errors.New("its compaction is off: log.cleaner.enable is false, or its metadata or its clock are in doubt")
	}

	c.cleaner.Wake()
	return nil
}

// erasureNotes reports that deleted records stay in the write-ahead log for longer than they should.
func (c *Core) erasureNotes() []adminapi.Note {
	obstacle := c.env.WAL.ExpiryObstacle()
	if obstacle == nil {
		return nil
	}

	return []adminapi.Note{{
		Severity: adminapi.SeverityNote,
		Text:     "deleted records may stay on its disk: " + obstacle.Error(),
		Advice:   "The node removes them by itself once that is fixed.",
	}}
}
