package change

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/config/charset"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// writtenElement is an Assignment as a file has it. Its pointers tell a missing number from 0.
type writtenElement struct {
	Topic     string   `json:"topic"`
	Partition *int32   `json:"partition"`
	Replicas  []*int32 `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

// ParsePlanFile reads a plan in the format of Kafka's tool. Like that tool, it rejects an incomplete or ambiguous plan.
func ParsePlanFile(raw []byte) ([]Assignment, error) {
	text, err := charset.Text(raw)
	if err != nil {
		return nil, err
	}

	written := struct {
		Version    int              `json:"version"`
		Partitions []writtenElement `json:"partitions"`
	}{Version: 1} // Kafka does not require the version.
	if err := json.Unmarshal([]byte(text), &written); err != nil {
		return nil, fmt.Errorf("it is not a plan: %w (chronik reassign plan prints one)", err)
	}
	if written.Version != 1 || len(written.Partitions) == 0 {
		return nil, errors.New("it is not a plan of version 1 with partitions (chronik reassign plan prints one)")
	}

	var all []Assignment
	entries := map[record.TopicPartition]int{}
	for i, w := range written.Partitions {
		e, err := w.complete()
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", i+1, err)
		}

		partition := record.TopicPartition{Topic: e.Topic, Partition: e.Partition}
		if earlier, twice := entries[partition]; twice {
			return nil, fmt.Errorf("entries %d and %d both name %s-%d: remove one of them", earlier, i+1, e.Topic, e.Partition)
		}
		entries[partition] = i + 1
		all = append(all, e)
	}
	return all, nil
}

// complete returns the element, or an error that says what it lacks.
func (w writtenElement) complete() (Assignment, error) {
	if w.Topic == "" {
		return Assignment{}, errors.New(`"topic" is missing`)
	}
	if w.Partition == nil {
		return Assignment{}, fmt.Errorf(`"partition" is missing for %s: each partition needs its own entry`, w.Topic)
	}

	e := Assignment{Topic: w.Topic, Partition: *w.Partition}
	name := fmt.Sprintf("%s-%d", e.Topic, e.Partition)
	for _, node := range w.Replicas {
		if node == nil {
			return Assignment{}, fmt.Errorf("%s has null among its replicas: write a node's id", name)
		}
		e.Replicas = append(e.Replicas, *node)
	}

	if err := e.Check(); err != nil {
		return Assignment{}, err
	}
	if w.LogDirs != nil && len(w.LogDirs) != len(e.Replicas) {
		return Assignment{}, fmt.Errorf(`%s has %d replicas and %d "log_dirs": correct the replicas, or remove "log_dirs"`,
			name, len(e.Replicas), len(w.LogDirs))
	}
	return e, nil
}
