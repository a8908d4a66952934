package txn

import (
	"errors"
	"math"
	"time"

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

func (m *txnMetadata) describe(id string) Description {
	d := Description{
		ID:         id,
		State:      m.state,
		ProducerID: m.producer,
		Epoch:      m.epoch,
		TimeoutMs:  m.timeout,
		Started:    -1,
		Partitions: m.partitions,
	}
	if m.state != Empty {
		d.Started = m.started
	}
	return d
}

// Describe describes a transactional id, or answers with ErrNotFound.
func (c *Coordinator) Describe(id string, done func(Description, error)) {
	ask(c, id, done, func(s *shard, done func(Description, error)) {
		fail := func(err error) { done(Description{}, err) }
		s.find(id, fail, func(t *transaction) {
			if t == nil || t.epoch < 0 {
				s.Reply(func() { fail(ErrNotFound) })
				return
			}
			d := t.describe(id)
			s.Reply(func() { done(d, nil) })
		})
	})
}

// Cursor is a position in the list of one partition's transactional ids.
type Cursor struct {
	partition int32
	offset    int64
}

// AtEnd reports whether no page follows.
func (c Cursor) AtEnd() bool { return c.offset == endOfScan }

// List begins a list of the transactional ids that this node coordinates. It answers with a cursor for each partition, for
// ListPage, or with ErrLoading while a partition is still loading. With onlyOpen, the list may leave out the ids that have
// no open transaction, and then reads little of the log.
func (c *Coordinator) List(onlyOpen bool, done func([]Cursor, error)) {
	var cursors []Cursor
	c.AskAll(func(st coord.State) {
		s := st.(*shard)
		cursor := Cursor{partition: s.Partition()}
		if onlyOpen {
			cursor.offset = s.firstOpen()
		}
		cursors = append(cursors, cursor)
	}, func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(cursors, nil)
	})
}

// listedIDBytes is the part of Config.IDBytes for which a list may have one id.
const listedIDBytes = 256

// MaxListed returns how many ids a caller should collect in one list. A listed id takes several times the memory of
// an index entry, so a list of a full index would not fit into the node.
func (c *Coordinator) MaxListed() int { return int(min(c.cfg.IDBytes/listedIDBytes, math.MaxInt32)) }

// Page is a part of a list. It may be empty although more pages follow.
type Page struct {
	IDs  []Description
	Next Cursor
}

// listAge is how long the pages of a list rely on an earlier confirmation of the leadership. They are never older than
// the request, because List has asked a quorum.
const listAge = time.Minute

// ListPage returns the ids at a cursor. The pages have every id that exists from the call of List until the last page.
// An id that changes meanwhile may appear again, and then its last description is the latest.
func (c *Coordinator) ListPage(at Cursor, done func(Page, error)) {
	answer := func(p Page, err error) {
		if errors.Is(err, ErrNotCoordinator) {
			err = ErrNotAvailable // The client must begin again, and ask all nodes.
		}
		done(p, err)
	}

	coord.AskPartitionRecent(c.Runtime, at.partition, listAge, answer, func(st coord.State, done func(Page, error)) {
		s := st.(*shard)
		s.page(at.offset, func(ids []*storedID, next int64, err error) {
			p := Page{IDs: make([]Description, len(ids)), Next: Cursor{at.partition, next}}
			for i, stored := range ids {
				p.IDs[i] = stored.describe(stored.id)
			}
			s.Reply(func() { done(p, err) })
		})
	})
}
