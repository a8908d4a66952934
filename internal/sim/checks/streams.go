package checks

import (
	"fmt"
	"slices"
	"time"
)

// The streams group of a run has one standby for each stateful task. Task n is partition
// n%StreamsPartitions of subtopology n/StreamsPartitions. Only subtopology 0 is stateless.
const (
	StreamsGroup      = "application"
	StreamsPartitions = 2
	StreamsTasks      = 4 * StreamsPartitions
	StreamsSession    = 2 * time.Second
)

// Role is what a member does with a task.
type Role int

// The roles are in the order of the task lists in a heartbeat.
const (
	NoRole Role = iota
	Active
	Standby
	Warmup
)

// Streams is the model of StreamsGroup. It knows what the members have been told.
type Streams struct {
	w       *Model
	Members []*StreamsMember
	Changed time.Time // when a member's epoch or tasks last changed
	// Calm means that no member has left or lost its session since the group was stable.
	Calm      bool
	committed [StreamsTasks]*Tenure // for each task, the tenure with the latest successful commit
}

// NewStreams returns the model of a group without members.
func NewStreams(w *Model) *Streams { return &Streams{w: w} }

// StreamsMember is a thread of the application.
type StreamsMember struct {
	ID, Process string
	Epoch       int32
	Roles       [StreamsTasks]Role
	CaughtUp    [StreamsTasks]bool // the member has reported that it has caught up with the task
	Tenures     []*Tenure          // current and past tenures
	lease       time.Time          // the earliest time at which its session can expire
}

// Tenure is a period in which one member runs a task as the active copy.
type Tenure struct {
	Task        int
	Member      string
	Epoch       int32     // the member's epoch when it got the task
	asked, told time.Time // when the heartbeat that assigned the task was sent, and answered
}

// Told checks a heartbeat response, and applies its epoch and roles to the member. sent is when the heartbeat was sent.
func (s *Streams) Told(m *StreamsMember, sent time.Time, epoch int32, roles [StreamsTasks]Role) {
	w, now := s.w, s.w.Clock.Now()
	lapsed := func(o *StreamsMember) bool { return o.Epoch > 0 && now.After(o.lease) }
	s.Calm = s.Calm && !slices.ContainsFunc(s.Members, lapsed)
	if epoch != m.Epoch || roles != m.Roles {
		w.Log("%s has the roles %v in epoch %d", m.ID, roles, epoch)
		s.Changed = now
	}
	before := m.Roles
	m.Epoch, m.Roles, m.lease = epoch, roles, sent.Add(StreamsSession/2)
	for t, r := range roles {
		for _, o := range s.Members {
			twice := r == Active && o.Roles[t] == Active || r != NoRole && o.Roles[t] != NoRole && o.Process == m.Process
			if twice && o != m && !lapsed(o) && !lapsed(m) {
				w.Fail("task %d has the role %d at %s, and %d at %s", t, r, m.ID, o.Roles[t], o.ID)
			}
		}
		if r != Active || before[t] == Active {
			continue
		}
		m.Tenures = append(m.Tenures, &Tenure{t, m.ID, epoch, sent, now})
		if before[t] == Warmup {
			w.Counts["tasks warmed up"]++
		}
		if s.Calm && t >= StreamsPartitions && !m.CaughtUp[t] {
			w.Fail("task %d has left a live owner for %s, which has not caught up", t, m.ID)
		}
	}
}

// Committing is called before a commit is sent. The caller calls the returned function if the commit succeeds.
func (s *Streams) Committing(t *Tenure) (succeeded func()) {
	last := s.committed[t.Task]
	former := last != nil && last.Member != t.Member && last.asked.After(t.told)
	if former {
		s.w.Counts["commits by former owners of tasks"]++
	}
	return func() {
		if s.committed[t.Task] = t; former {
			s.w.Fail("task %d: %s of epoch %d has replaced the commit of %s of epoch %d", t.Task, t.Member, t.Epoch, last.Member, last.Epoch)
		}
	}
}

// WhyUnstable returns why the group is not stable, or "".
func (s *Streams) WhyUnstable() string {
	var copies [StreamsTasks][Warmup + 1]int
	for _, m := range s.Members {
		more := -StreamsTasks / len(s.Members)
		for t, r := range m.Roles {
			if copies[t][r]++; r == Active {
				more++
			}
		}
		if more < 0 || more > 1 || s.w.Clock.Now().After(m.lease) {
			return fmt.Sprintf("%s has an unfair share, or gets no answers: %v", m.ID, m.Roles)
		}
	}
	for t, n := range copies {
		if n[Active] != 1 || n[Standby] != min(t/StreamsPartitions, 1) || n[Warmup] > 0 {
			return fmt.Sprintf("task %d has %v active copies, standbys and warm-ups", t, n[Active:])
		}
	}
	return ""
}
