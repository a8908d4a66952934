package table

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"uuid"

	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/source"
)

const (
	// positionKey names the checkpoint in a snapshot's summary, where a rollback takes it along, and in the table's
	// properties, where it outlives expired snapshots.
	positionKey = "chronik.position"
	// gapsKey names the list of source.Gap in the summary of a snapshot that --continue-at has made.
	gapsKey = "chronik.gaps"

	checkpointVersion = 1
)

// checkpoint is the stored form of a position, with the counters that belong to it.
type checkpoint struct {
	Version int       `json:"version"`
	Topic   string    `json:"topic"`
	TopicID uuid.UUID `json:"topic_id"`
	// These are the fields of source.Cursor, by partition.
	Offsets   []int64  `json:"offsets"`
	Epochs    []int32  `json:"epochs"`
	Checksums []uint32 `json:"checksums"`

	// Commit is random, and the same in all attempts of one commit.
	Commit uuid.UUID `json:"commit"`
	// Sequence, TimeMS and Rows are the sequence number, the Unix time and the total-records of the commit's snapshot.
	Sequence int64 `json:"sequence"`
	TimeMS   int64 `json:"time_ms"`
	Rows     int64 `json:"rows"`
	// Undecoded counts the rows with _error, and Gaps the uses of --continue-at, since the table began.
	Undecoded int64 `json:"undecoded"`
	Gaps      int64 `json:"gaps"`

	// doubtful says that the table may lack rows from before the position.
	doubtful bool
}

func (c checkpoint) exists() bool { return c.Version != 0 }

// same reports whether both come from the same commit, and can be trusted equally.
func (c checkpoint) same(other checkpoint) bool {
	return c.Commit == other.Commit && c.doubtful == other.doubtful
}

func (c checkpoint) position() source.Position {
	p := source.Position{TopicID: c.TopicID}
	for i, offset := range c.Offsets {
		p.Cursors = append(p.Cursors, source.Cursor{Offset: offset, Epoch: c.Epochs[i], Checksum: c.Checksums[i]})
	}
	return p
}

// successor returns the checkpoint of a new commit.
func (c checkpoint) successor(topic string, p source.Position) checkpoint {
	next := checkpoint{Version: checkpointVersion, Topic: topic, TopicID: p.TopicID, Commit: uuid.New(), Undecoded: c.Undecoded, Gaps: c.Gaps}
	for _, cursor := range p.Cursors {
		next.Offsets = append(next.Offsets, cursor.Offset)
		next.Epochs = append(next.Epochs, cursor.Epoch)
		next.Checksums = append(next.Checksums, cursor.Checksum)
	}
	return next
}

// encode returns the JSON text of a value that has only strings and integers.
func encode(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func parseCheckpoint(text string) (c checkpoint, err error) {
	err = json.Unmarshal([]byte(text), &c)
	n := len(c.Offsets)
	switch {
	case c.Version > checkpointVersion:
		return c, fmt.Errorf("its position has version %d, which a newer release has written: upgrade this command", c.Version)
	case err != nil, c.Version < 1, c.Commit == uuid.Nil(), n == 0, len(c.Epochs) != n, len(c.Checksums) != n, slices.Min(c.Offsets) < 0:
		return c, fmt.Errorf("its %s is invalid: roll the table back, or write a new one (%.100q)", positionKey, text)
	}
	return c, nil
}

var errForeignRows = errors.New("it has rows that chronik table write did not write: name a new or empty table")

// findCheckpoint returns the checkpoint that belongs to a table's current rows, or the zero value for a new table.
// ancestors begins with the current snapshot.
func findCheckpoint(ancestors []iceberg.Snapshot, properties map[string]string) (checkpoint, error) {
	for _, s := range ancestors {
		if text, ok := s.Summary[positionKey]; ok {
			return parseCheckpoint(text)
		}
	}
	text, ok := properties[positionKey]
	if !ok {
		if len(ancestors) > 0 && ancestors[0].Summary["total-records"] != "0" {
			return checkpoint{}, errForeignRows
		}
		return checkpoint{}, nil
	}
	c, err := parseCheckpoint(text)
	c.doubtful = len(ancestors) == 0 || !mayDescend(&ancestors[len(ancestors)-1], c)
	return c, err
}

// mayDescend reports whether a snapshot whose ancestors have all expired can descend from a checkpoint's snapshot. A
// rollback does not change the property. It shows in an older snapshot or, once that has expired too, in the number of rows.
// That number rises if the rollback has undone a deletion.
func mayDescend(oldest *iceberg.Snapshot, c checkpoint) bool {
	if oldest.SequenceNumber < c.Sequence {
		return false
	}
	if _, counted := oldest.Summary["total-records"]; !counted {
		return true
	}
	inherited := count(oldest, "total-records") - count(oldest, "added-records") + count(oldest, "deleted-records")
	return inherited == c.Rows
}

// count returns a number in a snapshot's summary, or 0 if either is missing.
func count(s *iceberg.Snapshot, key string) int64 {
	if s == nil {
		return 0
	}
	n, _ := strconv.ParseInt(s.Summary[key], 10, 64)
	return n
}

// version is one loaded version of a table, with its checkpoint.
type version struct {
	*iceberg.Table
	checkpoint checkpoint
}

func hasPosition(s iceberg.Snapshot) bool {
	_, has := s.Summary[positionKey]
	return has
}

// versionOf finds a table's checkpoint. If an engine has expired all our snapshots, earlier metadata files tell which of
// them the current rows descend from. Row counts could not tell a deletion from a rollback.
func versionOf(ctx context.Context, t *iceberg.Table) (version, error) {
	lineage, err := t.Lineage(ctx, hasPosition)
	if err != nil {
		return version{}, catalogError(err)
	}

	c, err := findCheckpoint(lineage, t.Properties)
	if err != nil {
		return version{}, fmt.Errorf("table %s: %w", t.Name, err)
	}
	return version{t, c}, nil
}

// recordsPosition reports whether a snapshot that has not expired has the checkpoint.
func (v version) recordsPosition() bool { return slices.ContainsFunc(v.Ancestors(), hasPosition) }

func (v version) doubt() error {
	return fmt.Errorf("table %s may lack rows from before its position: none of its current snapshots has a position, and it was rolled back "+
		"or changed since the last one. If rows were only deleted or inserted, run chronik table write once with -e --continue-at table. After a "+
		"rollback, give each partition's max(_offset)+1, as in -e --continue-at 0:1200,1:900", v.Name)
}
