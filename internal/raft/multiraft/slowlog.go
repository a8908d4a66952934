package multiraft

import (
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// A slow log by itself moves no leadership, because the other nodes may be just as slow (rule 28). Package health
// compares them, and SetNodeHealth brings the result.

// slowestWrite bounds Service.writeTime, in election timeouts.
const slowestWrite = 3

// LogHangs says whether the node's log has been stalled for long.
func (s *Service) LogHangs() bool {
	limit := s.cfg.HangLimit
	if s.overloaded.Load() {
		limit *= leadership.Leniency // the log's writer may be waiting for CPU time, not for the disk
	}
	return s.cfg.Log.Stalled() > limit
}

// watchLog updates logHangs and writeTime at a tick. A slow write is forgotten in twice the time that it took, which
// bridges the wait for another node's write.
func (s *Service) watchLog() {
	cfg := &s.cfg
	s.logHangs.Store(s.LogHangs())

	waited := min(cfg.Log.Stalled(), slowestWrite*time.Duration(cfg.ElectionTicks)*cfg.TickInterval)
	remembered := time.Duration(s.writeTime.Load()) - cfg.TickInterval/2
	s.writeTime.Store(int64(max(waited, remembered)))
}

// writeTicks returns writeTime in whole ticks.
func (s *Service) writeTicks() uint64 { return uint64(s.writeTime.Load() / int64(s.cfg.TickInterval)) }
