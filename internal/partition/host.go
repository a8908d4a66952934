package partition

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// NewHost returns the Host for a node's log and raft service.
func NewHost(svc *multiraft.Service, log *wal.Log) Host { return &host{svc: svc, wal: log} }

type host struct {
	svc *multiraft.Service
	wal *wal.Log
}

// Checkpoint implements Host.
func (h *host) Checkpoint(log uint64) (wal.Checkpoint, bool, error) {
	if h.wal.Removed(log) {
		return wal.Checkpoint{}, false, fmt.Errorf("%w: log %d was removed", ErrUnknownPartition, log)
	}
	if g := h.wal.Group(log); g != nil {
		return g.Checkpoint(), true, nil
	}
	return wal.Checkpoint{}, false, nil
}

// Damaged implements Host.
func (h *host) Damaged(log uint64) bool {
	g := h.wal.Group(log)
	return g != nil && g.Damage() != nil
}

// Create implements Host. It does not wait until the record is durable: all later writes of the
// replica come after it in the same file.
func (h *host) Create(log uint64, cp wal.Checkpoint) error {
	_, err := h.wal.Create(log, cp, nil)
	return err
}

// Save implements Host.
func (h *host) Save(log uint64, cp wal.Checkpoint, done func(error)) { h.wal.Checkpoint(log, cp, done) }

// Register implements Host.
func (h *host) Register(o Registration) (Replica, error) {
	return h.svc.Register(multiraft.RegisterOptions{
		Topic: o.Topic, Partition: o.Partition, Group: o.Group, Replica: o.Replica, Log: o.Log,
		Members: o.Members, SM: o.SM, Cacher: o.Cacher, Campaign: o.Campaign, Preferred: o.Preferred, Ineligible: o.Ineligible,
	})
}

// Unregister implements Host.
func (h *host) Unregister(topic string, partition int32, done func()) error {
	return h.svc.Unregister(topic, partition, done)
}

// Remove implements Host.
func (h *host) Remove(log uint64, done func(error)) { h.wal.Remove(log, done) }
