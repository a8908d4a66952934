package link

import (
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
)

// setObstacle records why the mirror does not advance. nil clears the obstacle.
func (m *mirror) setObstacle(why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.obstacle = why
}

// sourceIsGone reports whether the source has last said that it has deleted the topic.
func (m *mirror) sourceIsGone() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Is(m.obstacle, errGone)
}

// observeEnd records an end offset that the source had at or after the time when, in ms. end is the mirror's end
// offset.
//
// A mirror may never reach the end of a busy source. So it remembers one end as its goal, and once it has reached that,
// it counts as synced at the time of the goal.
func (m *mirror) observeEnd(sourceEnd, when, end int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sourceEnd = sourceEnd
	switch {
	case end >= sourceEnd:
		m.synced = when
		m.goalAt = 0
	case m.goalAt == 0 || end >= m.goal:
		m.synced = max(m.synced, m.goalAt)
		m.goal = sourceEnd
		m.goalAt = when
	}
}

// currentState returns the replicated mirror state, updated with the source's end offset and the time of the last sync,
// which this leader tracks in memory.
func (m *mirror) currentState(at *partition.Position) partition.MirrorState {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := at.MirrorState
	st.Synced = max(st.Synced, m.synced)
	st.SourceEnd = max(st.SourceEnd, m.sourceEnd)
	return st
}

// saveEvery bounds how stale the replicated time of the last sync may get. Each save wakes an idle partition.
const saveEvery = 5 * time.Minute

// needsSaving reports whether the replicated lag information is too stale for a future leader, and must be written
// again.
func (m *mirror) needsSaving(at *partition.Position) bool {
	outdatedBy := config.Milliseconds(m.currentState(at).Synced - at.Synced)
	if at.SourceEnd < 0 || outdatedBy > saveEvery {
		return true
	}
	// With a stale time, the next leader would assume that tombstones may be missing (see mayBeOvertaken).
	compaction := m.p.Tier().Config().Compaction
	return compaction.Enabled && outdatedBy > max(compaction.DeleteRetention/4, m.s.OffsetsEvery)
}

// progress returns the mirror's lag and status at a position. For a promoted partition it returns the lag at the time
// of the promotion.
func (m *mirror) progress(at *partition.Position) adminapi.Progress {
	out := adminapi.Progress{Missed: at.Missed, Failure: at.Failure}
	if at.Closed != 0 {
		out.Lag = max(at.SourceEnd-at.Copied, 0)
		out.LagMs = max(at.Closed-at.Synced, 0)
		out.Open = at.Aborted
		return out
	}
	st := m.currentState(at)
	out.Lag = max(st.SourceEnd-at.End, 0)
	out.LagMs = max(m.s.Clock.Now().UnixMilli()-st.Synced, 0)
	out.Open = len(at.Open)

	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case at.Failure != "":
	case errors.Is(m.obstacle, errGone):
		// This failure need not be stored, because no later topic has the deleted one's id.
		out.Failure = m.obstacle.Error()
	case m.obstacle != nil:
		out.Waits = m.obstacle.Error()
	case m.sourceEnd < 0:
		out.Waits = "its leader has not heard from the source yet"
	}
	return out
}
