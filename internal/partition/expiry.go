package partition

import (
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/partition/state"
)

// memoryStep is the change of the producers' memory after which ProducerMemory is called.
const memoryStep = 4 << 20

// tellMemory calls ProducerMemory if the memory of producers and delivery schedules has changed
// enough. mu is held.
func (m *Manager) tellMemory() {
	now := m.stats.producers.Bytes.Used() + m.stats.scheduleBudget.Used()
	if d := now - m.toldMemory; m.cfg.ProducerMemory != nil && (d >= memoryStep || d <= -memoryStep) {
		m.toldMemory = now
		m.cfg.ProducerMemory(now)
	}
}

// quietProducers returns how many active producers a partition may have before quiet ones go to the
// archive: none if half of the memory for producers is in use.
func (m *Manager) quietProducers() int {
	if m.stats.producers.Bytes.Used() > m.cfg.Limits.ProducerBytes/2 {
		return 0
	}
	return m.cfg.Limits.QuietProducers
}

// stats counts the idempotent producers and the deliveries of all partitions of a node.
type stats struct {
	producers   state.Totals
	refused     atomic.Int64 // batches of new producers for which there was no memory
	toldRefused atomic.Int64 // when a refusal was logged last, in ms since 1970

	shares         ShareCounts
	scheduleBudget share.Budget
}
