package integrity

import (
	"cmp"
	"errors"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// ErrAhead says that a step has read nothing, because the followers have yet to compare the earlier
// ranges. The pass goes on with a later step.
var ErrAhead = errors.New("partition: the scrubber is ahead of the followers")

// Scrub is one pass over a partition's records on disk. It reports the corruption that it finds,
// and has replicas compare the ranges that it reads.
type Scrub struct {
	cfg     *Config
	health  *Health
	checker *ConsistencyChecker

	gen      *store.Generation // the generation that the field segments reads
	segments *segment.Scrubber
	failed   error // the first error that made the pass skip a segment
}

// NewScrub begins a pass. One caller at a time may use it.
func NewScrub(health *Health, checker *ConsistencyChecker) *Scrub {
	return &Scrub{cfg: health.cfg, health: health, checker: checker}
}

// Step reads about maxBytes. If the partition is closed, the pass is done. The pass is also done if a full copy has
// replaced the log: the copy's batches were checked on arrival, and copies could follow each other faster than the
// scrubber reads them. After an error the pass goes on with the next segment, so that one bad file hides no corruption
// in later ones. The pass's last step returns its first error.
func (s *Scrub) Step(maxBytes int64) (out segment.Scrubbed, err error) {
	backlogged := s.checker.backlogged()
	if backlogged {
		return out, ErrAhead
	}

	out, err = s.read(maxBytes)
	if err != nil {
		s.failed = cmp.Or(s.failed, err)
		return out, nil
	}

	s.checker.Scrubbed(&out)
	if out.Done {
		return out, s.failed
	}
	return out, nil
}

// read is Step without the comparison, which acquires the generation itself.
func (s *Scrub) read(maxBytes int64) (out segment.Scrubbed, err error) {
	gen := s.cfg.Store.Acquire()
	defer s.cfg.Store.Release()

	replaced := s.gen != nil && s.gen != gen
	if gen == nil || replaced {
		return segment.Scrubbed{Done: true}, nil
	}
	if s.gen == nil {
		s.begin(gen)
	}

	out, err = s.segments.Step(maxBytes)
	if out.Damage != nil || out.Done {
		s.health.Update()
	}
	if errors.Is(err, segment.ErrClosed) || errors.Is(err, multiraft.ErrStopped) {
		return segment.Scrubbed{Done: true}, nil
	}
	return out, err
}

// begin starts the pass on the generation in use.
func (s *Scrub) begin(gen *store.Generation) {
	s.gen = gen
	s.segments = gen.Scrub(0, maxOffset)

	// The directory is checked separately, because reads of open files would still succeed after its loss.
	lost := s.cfg.Store.DirLost(gen)
	if lost != nil && !s.cfg.Partition.Fenced() {
		_ = s.cfg.Partition.StorageFailed("scrubbing", lost) // This fences the replica.
	}
}
