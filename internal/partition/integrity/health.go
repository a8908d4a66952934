package integrity

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/storage/segment"
)

// maxOffset is above all offsets.
const maxOffset = int64(1) << 62

// Health tells Raft, clients and the operator about the corruption that a partition's log has
// flagged. The log alone decides what is corrupt. Health is safe for concurrent use, and its lock
// is never held across I/O.
type Health struct {
	cfg        *Config
	ineligible atomic.Bool // the field damage is not empty
	diverged   atomic.Bool // that field lists a divergence

	mu      sync.Mutex
	log     *segment.Log // the log in use
	damage  []Damage     // as of the last Update
	changes int          // how often the field damage has changed
}

// NewHealth returns the health of a partition whose log is not open yet.
func NewHealth(cfg *Config) *Health { return &Health{cfg: cfg} }

// Ineligible says that some records are corrupt, which keeps this replica from leading and from
// serving as a follower.
func (h *Health) Ineligible() bool { return h.ineligible.Load() }

// Diverged says that some records differ from those of the other replicas, so that nothing is
// served from here.
func (h *Health) Diverged() bool { return h.diverged.Load() }

// Damage returns the known corruption of this replica, ascending.
func (h *Health) Damage() []Damage {
	list, _ := h.current()
	return slices.Clone(list)
}

// current returns the known corruption, which the caller must not change, and how often it has
// changed.
func (h *Health) current() (list []Damage, changes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.damage, h.changes
}

// Follow sets the log whose corruption Health tracks. It is called when the replica opens, and when a full copy
// replaces the log.
func (h *Health) Follow(l *segment.Log) {
	h.mu.Lock()
	h.log = l
	h.mu.Unlock()
	h.Update()
}

// Start returns the start of the log in use, 0 if there is none. A Raft shard may call it.
func (h *Health) Start() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.log == nil {
		return 0
	}
	return h.log.State().Start
}

// Registered is called once the replica is registered with Raft. It reports the changes that Raft has missed until then.
func (h *Health) Registered() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changes > 0 {
		h.announce()
	}
}

// announce reports the replica's eligibility to Raft, and schedules a repair step. mu is held, so that Raft gets the
// changes in their order.
func (h *Health) announce() {
	if r := h.cfg.Partition.Raft(); r != nil {
		r.SetIneligible(h.Ineligible())
	}
	h.cfg.Partition.Schedule(Repair, 0)
}

// Update reads the log's flags again.
func (h *Health) Update() {
	changed := h.update()
	if changed {
		h.cfg.Partition.WakeAll()
	}
}

// update is the part of Update that needs the lock.
func (h *Health) update() (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	list := h.flagged()
	if slices.Equal(list, h.damage) {
		return false
	}
	h.logChanges(list)

	h.damage = list
	h.changes++
	h.diverged.Store(len(list) > 0 && list[0].Diverged)
	h.ineligible.Store(len(list) > 0)
	h.announce()
	return true
}

// logChanges logs and counts the files in list that were not known to be corrupt. mu is held.
func (h *Health) logChanges(list []Damage) {
	if len(list) == 0 {
		h.cfg.Logger.Info("all records of this replica are intact again")
		return
	}

	known := make(map[string]bool, len(h.damage))
	for _, d := range h.damage {
		known[d.File] = true
	}
	for _, d := range list {
		if !known[d.File] {
			h.cfg.Node.Found.Add(1)
			h.cfg.Logger.Error("records are corrupt on this node: refetching them from another replica instead of serving them",
				"from", d.From, "to", d.To, "file", d.File, "byte", d.Byte, "reason", d.Reason, "diverged", d.Diverged)
		}
	}
}

// flagged returns the log's corruption. mu is held.
func (h *Health) flagged() (list []Damage) {
	if h.log == nil {
		return nil
	}

	if st := h.log.State(); st.Diverged {
		if h.Diverged() {
			return h.damage // Later appends do not change the report.
		}
		return []Damage{{
			From:     st.Start,
			To:       st.End,
			Diverged: true,
			File:     h.cfg.Store.Dir(),
			Reason:   "the records are not those of the group's other replicas",
		}}
	}

	for _, d := range h.log.Damage() {
		list = append(list, damageOf(d.From, d.To, d.Cause))
	}
	return list
}

// MarkDiverged notes that this replica's records are not those of the Raft group. A Raft shard may
// call it.
func (h *Health) MarkDiverged() {
	h.mu.Lock()
	if h.log != nil {
		h.log.MarkDiverged()
	}
	h.mu.Unlock()
	h.Update()

	// The flag must become durable, because no read would detect the divergence after a restart.
	h.cfg.Partition.Schedule(Flush, 0)
}

// Refusal returns an error if nothing at all may be read here, because some records differ from
// those of the other replicas.
func (h *Health) Refusal() error {
	if !h.Diverged() {
		return nil
	}
	return &DamageError{Topic: h.cfg.Topic, Partition: h.cfg.Index}
}

// Read is segment.Log.Read for the log in use, with the errors of Explain.
func (h *Health) Read(q segment.Request) (b []byte, next int64, err error) {
	err = h.cfg.Store.With(func(l *segment.Log) (err error) {
		b, next, err = l.Read(q)
		return err
	})
	return b, next, h.Explain(err)
}

// Explain returns a *DamageError if a read of the log has met corruption, and else err. The replica
// is ineligible by then.
func (h *Health) Explain(err error) error {
	cause, ok := errors.AsType[*segment.DamageError](err)
	if !ok {
		return err
	}
	h.Update()
	return &DamageError{Topic: h.cfg.Topic, Partition: h.cfg.Index, Cause: cause}
}
