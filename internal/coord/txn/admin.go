package txn

import (
	"cmp"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
)

// Description describes a transactional id to an administrator.
type Description struct {
	ID         string
	State      State
	ProducerID int64
	Epoch      int16
	TimeoutMs  int32
	Started    int64 // when the last transaction began, in ms since 1970; -1 if none since the last InitProducerId
	Partitions []Partition
}

func (t *transaction) describe() Description {
	d := Description{
		ID: t.id, State: t.state, ProducerID: t.producer, Epoch: t.epoch, TimeoutMs: t.timeout, Started: -1, Partitions: t.partitions,
	}
	if t.state != Empty {
		d.Started = t.started
	}
	return d
}

// Describe describes a transactional id, or answers with ErrNotFound.
func (c *Coordinator) Describe(id string, done func(Description, error)) {
	ask(c, id, done, func(s *shard, done func(Description, error)) {
		t := s.ids[id]
		if t == nil || t.epoch < 0 {
			s.Reply(func() { done(Description{}, ErrNotFound) })
			return
		}
		d := t.describe()
		s.Reply(func() { done(d, nil) })
	})
}

// List describes the transactional ids that this node coordinates, by id. It answers with
// ErrLoading while a partition is still loading, because its ids are not known yet.
func (c *Coordinator) List(done func([]Description, error)) {
	var out []Description
	c.AskAll(func(st coord.State) {
		for _, t := range st.(*shard).sorted() {
			if t.epoch >= 0 {
				out = append(out, t.describe())
			}
		}
	}, func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		slices.SortFunc(out, func(a, b Description) int { return cmp.Compare(a.ID, b.ID) })
		done(out, nil)
	})
}
