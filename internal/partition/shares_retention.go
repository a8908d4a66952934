package partition

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/partition/share"
)

// ShareNeeds says how long a share group needs the unfinished records of a topic.
type ShareNeeds struct {
	// Keep is the age up to which they are exempt from time-based retention, 0 if the group does
	// not ask for that.
	Keep  time.Duration
	Rules share.Rules
	// Longest is the age beyond which the topic's policy lets no delivery delay keep records, 0 without such a bound.
	Longest time.Duration
}

// under returns the retention that applies to the group's unfinished records in a topic with the retention r. The age
// of a delayed record counts from its due time.
func (n ShareNeeds) under(r Retention) Retention {
	if r.Age < 0 {
		return r
	}

	delayed := r.Age + min(n.Rules.After, math.MaxInt64-r.Age)
	if n.Longest > 0 {
		delayed = min(delayed, n.Longest)
	}
	r.Age = max(r.Age, delayed, n.Keep)
	return r
}

// Retained returns the log start offset that a topic's retention allows, lowered to preserve the
// records that share groups keep. startUnder returns the log start offset for a retention alone.
func (s *Shares) Retained(r Retention, startUnder func(Retention) int64) int64 {
	start := startUnder(r)
	if start <= s.offsets.LogStart() {
		return start
	}
	var groups []string
	s.Read(func(st *share.State, _ uint64) { groups = st.Groups() })
	for _, id := range groups {
		longer := s.needs(id).under(r)
		if longer == r {
			continue
		}
		if at, _, err := s.Progress(id); err == nil && at.Start < start {
			start = min(start, max(at.Start, startUnder(longer)))
		}
	}
	return start
}

// Risk returns the config that will soon remove unfinished records of a group, if any will. It
// checks only groups that keep unfinished records, or use ordered or delayed delivery.
func (s *Shares) Risk(group string) share.Risk {
	needs := s.needs(group)
	if needs == (ShareNeeds{}) {
		return share.NoRisk
	}
	at, _, err := s.Progress(group)
	if err != nil {
		return share.NoRisk
	}
	cfg := s.config()
	return needs.risk(cfg.Retention(), func(r Retention) bool { return at.Lag > 0 && s.startUnder(r) > at.Start })
}

// risk implements the decision of Shares.Risk. removes reports whether a retention would remove an
// unfinished record now. It warns at half of the size limit, because a burst fills the rest
// quickly, and at four fifths of the time between a record's due time and its removal.
func (n ShareNeeds) risk(topic Retention, removes func(Retention) bool) share.Risk {
	r := n.under(topic)
	switch {
	case r.Bytes >= 0 && removes(Retention{Bytes: r.Bytes / 2, Age: -1}):
		return share.SizeRisk
	case r.Age < 0:
		return share.NoRisk
	case n.Rules.After >= r.Age:
		return share.DelayRisk
	case removes(Retention{Bytes: -1, Age: r.Age - (r.Age-n.Rules.After)/5}):
		return share.AgeRisk
	}
	return share.NoRisk
}
