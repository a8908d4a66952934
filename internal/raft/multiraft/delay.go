package multiraft

import (
	"sync"
	"time"
)

// Probe measures queueing latency with probes, which are empty tasks. It returns how long the last probe has waited, or
// is still waiting, in the inbox of the slowest shard and in that of the slowest applier. It then posts the next
// probes, and does not block. Only the first shard and applier are woken for a probe if they are idle.
func (s *Service) Probe() (shards, appliers time.Duration) {
	now := s.cfg.Clock.Now()
	for i, sh := range s.shards {
		waited, started := sh.probe.restart(now, i == 0 || !sh.inbox.idle())
		if started {
			sh.post(event{kind: evProbe})
		}
		shards = max(shards, waited)
	}
	for i, a := range s.appliers {
		waited, started := a.probe.restart(now, i == 0 || !a.inbox.idle())
		if started {
			a.inbox.post(applyTask{probe: func() { a.probe.stop(s.cfg.Clock.Now()) }})
		}
		appliers = max(appliers, waited)
	}
	return shards, appliers
}

// stopwatch times one probe at a time.
type stopwatch struct {
	mu      sync.Mutex
	started time.Time // zero while no probe is under way
	took    time.Duration
}

// restart returns the age of the probe under way. If there is none, it returns the time that the
// last one took, and starts the next if that is wanted.
func (w *stopwatch) restart(now time.Time, wanted bool) (waited time.Duration, started bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.started.IsZero() {
		return now.Sub(w.started), false
	}

	waited = w.took
	w.took = 0
	if wanted {
		w.started = now
	}
	return waited, wanted
}

func (w *stopwatch) stop(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.took = now.Sub(w.started)
	w.started = time.Time{}
}
