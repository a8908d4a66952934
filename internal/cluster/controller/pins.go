package controller

import (
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// pins tracks the topics whose replicas a client has assigned explicitly. Such a topic is pinned for
// Config.ManualMovePause: the balancer moves its replicas only off leaving nodes and full disks.
type pins struct {
	mu    sync.Mutex
	until map[uuid.UUID]time.Time
}

// pin makes the balancer keep a topic's assignment, unless the request is a dry run.
func (r *round) pin(d *decision, topic uuid.UUID) {
	if !d.ask.ValidateOnly {
		r.c.pins.add(topic, r.c.cfg.Clock.Now().Add(r.c.cfg.ManualMovePause))
	}
}

func (p *pins) add(topic uuid.UUID, until time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.until == nil {
		p.until = map[uuid.UUID]time.Time{}
	}
	p.until[topic] = until
}

func (p *pins) expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.until, func(_ uuid.UUID, until time.Time) bool { return !now.Before(until) })
}

// mark sets Pinned on the partitions of pinned topics. All partitions must belong to topics of img.
func (p *pins) mark(img *metadata.Image, partitions []placement.Partition) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range partitions {
		_, partitions[i].Pinned = p.until[img.Topics.At(partitions[i].Topic).ID]
	}
}
