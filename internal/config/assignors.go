package config

import "slices"

// ConsumerAssignors is the broker config that lists the server-side assignors of consumer groups (KIP-848).
const ConsumerAssignors = "group.consumer.assignors"

// The classes of Kafka's built-in assignors.
const (
	uniformClass = "org.apache.kafka.coordinator.group.assignor.UniformAssignor"
	rangeClass   = "org.apache.kafka.coordinator.group.assignor.RangeAssignor"
)

// AssignorNames returns the names by which clients know the assignors in a value of ConsumerAssignors. It keeps their
// order, and lists each once.
func AssignorNames(value string) (names []string) {
	for _, name := range SplitList(value) {
		switch name {
		case uniformClass:
			name = "uniform"
		case rangeClass:
			name = "range"
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
