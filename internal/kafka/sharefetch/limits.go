package sharefetch

import (
	"maps"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

const (
	// refusalAge is how long Engine.Limit reports the session limit after a session was rejected. The rejected client
	// retries much sooner.
	refusalAge = 30 * time.Second
	// maxRefusedGroups bounds the groups whose refused sessions are remembered.
	maxRefusedGroups = 1000
)

// sessionRefusals remembers when this node has last refused a session of a share group, because a session limit was
// reached.
type sessionRefusals struct {
	mu   sync.Mutex
	last map[string]time.Time // by group
}

func (r *sessionRefusals) add(group string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = map[string]time.Time{}
	}
	if len(r.last) >= maxRefusedGroups {
		maps.DeleteFunc(r.last, func(_ string, at time.Time) bool { return now.Sub(at) >= refusalAge })
	}
	if _, known := r.last[group]; known || len(r.last) < maxRefusedGroups && len(group) <= share.MaxID {
		r.last[group] = now
	}
}

func (r *sessionRefusals) recent(group string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, known := r.last[group]
	return known && now.Sub(at) < refusalAge
}

// Limit returns the limit that currently blocks delivery to a group from a partition that this node leads, or
// share.NoLimit.
func (e *Engine) Limit(p *partition.Partition, group string) share.Limit {
	limit := p.Shares().Limit(group)
	if limit == share.NoLimit && e.refusals.recent(group, e.env.Clock.Now()) {
		return share.SessionLimit
	}
	return limit
}
