package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/config/charset"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// writtenElement is a planElement as a file has it. Its pointers tell a missing number from 0.
type writtenElement struct {
	Topic     string   `json:"topic"`
	Partition *int32   `json:"partition"`
	Replicas  []*int32 `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

// parsePlan reads a plan file. Like kafka-reassign-partitions, it rejects one that is incomplete or ambiguous.
func parsePlan(raw []byte) (plan, error) {
	text, err := charset.Text(raw)
	if err != nil {
		return plan{}, err
	}

	written := struct {
		Version    int              `json:"version"`
		Partitions []writtenElement `json:"partitions"`
	}{Version: 1} // Kafka does not require the version.
	if err := json.Unmarshal([]byte(text), &written); err != nil {
		return plan{}, fmt.Errorf("it is not a plan: %w (chronik reassign plan prints one)", err)
	}
	if written.Version != 1 || len(written.Partitions) == 0 {
		return plan{}, errors.New("it is not a plan of version 1 with partitions (chronik reassign plan prints one)")
	}

	p := plan{Version: written.Version}
	entries := map[record.TopicPartition]int{}
	for i, w := range written.Partitions {
		e, err := w.complete()
		if err != nil {
			return plan{}, fmt.Errorf("entry %d: %w", i+1, err)
		}

		partition := record.TopicPartition{Topic: e.Topic, Partition: e.Partition}
		if earlier, twice := entries[partition]; twice {
			return plan{}, fmt.Errorf("entries %d and %d both name %s-%d: remove one of them", earlier, i+1, e.Topic, e.Partition)
		}
		entries[partition] = i + 1
		p.Partitions = append(p.Partitions, e)
	}
	return p, nil
}

// complete returns the element, or an error that says what it lacks.
func (w writtenElement) complete() (planElement, error) {
	if w.Topic == "" {
		return planElement{}, errors.New(`"topic" is missing`)
	}
	if w.Partition == nil {
		return planElement{}, fmt.Errorf(`"partition" is missing for %s: each partition needs its own entry`, w.Topic)
	}

	e := planElement{Topic: w.Topic, Partition: *w.Partition}
	name := fmt.Sprintf("%s-%d", e.Topic, e.Partition)
	for _, node := range w.Replicas {
		if node == nil {
			return planElement{}, fmt.Errorf("%s has null among its replicas: write a node's id", name)
		}
		if slices.Contains(e.Replicas, *node) {
			return planElement{}, fmt.Errorf("%s has node %d twice among its replicas", name, *node)
		}
		e.Replicas = append(e.Replicas, *node)
	}

	if len(e.Replicas) == 0 { // The cluster would treat that as a cancellation.
		return planElement{}, fmt.Errorf("%s has no replicas in this plan; to stop a move, use: chronik reassign cancel", name)
	}
	if w.LogDirs != nil && len(w.LogDirs) != len(e.Replicas) {
		return planElement{}, fmt.Errorf(`%s has %d replicas and %d "log_dirs": correct the replicas, or remove "log_dirs"`,
			name, len(e.Replicas), len(w.LogDirs))
	}
	return e, nil
}
