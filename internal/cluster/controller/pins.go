package controller

import (
	"maps"
	"sync"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/config"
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
		r.controller.pins.add(topic, r.cfg.Clock.Now().Add(r.cfg.ManualMovePause))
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

func (p *pins) has(topic uuid.UUID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, pinned := p.until[topic]
	return pinned
}

// hasPinConfig reports whether a topic sets config.ReplicasPinned, which pins it without a time limit.
func hasPinConfig(configs map[string]string) bool {
	_, set := configs[config.ReplicasPinned]
	return set
}
