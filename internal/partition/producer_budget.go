package partition

import "github.com/chronik-go/chronik/internal/base/budget"

// LargestProducerHolder returns the topic whose idempotent producers take the most memory on this node.
func (m *Manager) LargestProducerHolder() (largest budget.Holder) {
	byTopic := map[string]int64{}
	for _, p := range m.Partitions() {
		byTopic[p.topic] += p.machine.ProducerBytes()
		if bytes := byTopic[p.topic]; bytes > largest.Size {
			largest = budget.Holder{Name: p.topic, Items: 1, Size: bytes}
		}
	}
	return largest
}
