package table

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/source"
)

// Status describes a table, and how far it is behind its topic.
type Status struct {
	Table    string `json:"table"`
	Location string `json:"location"`
	// Topic is empty until the first commit.
	Topic      string    `json:"topic"`
	Group      string    `json:"group"`
	Rows       int64     `json:"rows"`
	Undecoded  int64     `json:"undecoded_rows"`
	Files      int64     `json:"files"`
	Bytes      int64     `json:"bytes"`
	LastCommit time.Time `json:"last_commit,omitzero"`
	// Lag is the sum of the partitions' lags, or -1 if there is a Problem.
	Lag        int64             `json:"lag"`
	Partitions []PartitionStatus `json:"partitions"`
	// Continued counts the uses of --continue-at. Gaps has their details, oldest first, until their snapshots expire.
	Continued int64     `json:"continued"`
	Gaps      []PastGap `json:"gaps"`
	// Problem says why a writer can't go on.
	Problem string `json:"problem,omitempty"`
}

// PartitionStatus is a partition's part of a Status. End is the last stable offset. End and Lag are -1 if they are unknown.
type PartitionStatus struct {
	Partition int   `json:"partition"`
	Offset    int64 `json:"offset"`
	End       int64 `json:"end_offset"`
	Lag       int64 `json:"lag"`
}

// PastGap is a gap after which a writer has continued.
type PastGap struct {
	source.Gap
	Time time.Time `json:"time"`
}

// Describe returns a table's status. It waits for the topic as long as the cluster's Timeout, and reports a failure
// there as the Problem.
func Describe(ctx context.Context, cluster *client.Cluster, catalog iceberg.Catalog, name iceberg.Name, observer Observer) (*Status, error) {
	t, err := catalog.Load(ctx, name)
	if err != nil {
		return nil, err
	}
	v, err := versionOf(ctx, t)
	if err != nil {
		return nil, err
	}
	s := &Status{
		Table: name.String(), Location: t.Location, Topic: v.checkpoint.Topic, Group: groupOf(name, t.Properties),
		Rows: count(t.Current(), "total-records"), Files: count(t.Current(), "total-data-files"), Bytes: count(t.Current(), "total-files-size"),
		Undecoded: v.checkpoint.Undecoded, Continued: v.checkpoint.Gaps, Partitions: []PartitionStatus{},
	}
	if s.Gaps, err = pastGaps(t); err != nil || !v.checkpoint.exists() {
		return s, err
	}
	s.LastCommit = time.UnixMilli(v.checkpoint.TimeMS)
	if err := s.compare(ctx, v, source.Topic{Cluster: cluster, Name: s.Topic}, observer); err != nil {
		s.Problem = err.Error()
		s.Lag = -1
		for i, offset := range v.checkpoint.Offsets {
			s.Partitions = append(s.Partitions, PartitionStatus{Partition: i, Offset: offset, End: -1, Lag: -1})
		}
	}
	return s, nil
}

// compare adds the lags, if a writer could go on.
func (s *Status) compare(ctx context.Context, v version, topic source.Topic, observer Observer) error {
	if err := v.Writable(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, topic.Cluster.Timeout)
	defer cancel()
	at := v.checkpoint.position()
	var state *source.State
	err := retry(ctx, &backoff{observer: observer}, func() (err error) {
		state, err = topic.Inspect(ctx, at)
		return ClusterError(topic.Name, err)
	})
	if err != nil {
		return err
	}
	if _, err := v.check(topic.Name, state); err != nil {
		return err
	}
	for i, p := range state.Partitions {
		offset := at.Cursor(i).Offset
		lag := max(p.Stable-offset, 0)
		s.Partitions = append(s.Partitions, PartitionStatus{Partition: i, Offset: offset, End: p.Stable, Lag: lag})
		s.Lag += lag
	}
	return nil
}

func pastGaps(t *iceberg.Table) ([]PastGap, error) {
	all := []PastGap{}
	for _, s := range slices.Backward(t.Ancestors()) {
		text, ok := s.Summary[gapsKey]
		if !ok {
			continue
		}
		var gaps []source.Gap
		if err := json.Unmarshal([]byte(text), &gaps); err != nil {
			return nil, fmt.Errorf("table %s: %s of snapshot %d: %w", t.Name, gapsKey, s.ID, err)
		}
		for _, g := range gaps {
			all = append(all, PastGap{g, time.UnixMilli(s.TimestampMS)})
		}
	}
	return all, nil
}
