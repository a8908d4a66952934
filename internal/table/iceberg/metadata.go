package iceberg

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	apache "github.com/apache/iceberg-go"
)

const (
	formatVersion = 2
	// MainBranch is the reference to a table's current snapshot.
	MainBranch = "main"
)

// Metadata is the content of a table's metadata file. Its JSON form keeps the members that have no field here.
type Metadata struct {
	FormatVersion      int               `json:"format-version"`
	UUID               string            `json:"table-uuid"`
	Location           string            `json:"location"`
	LastSequenceNumber int64             `json:"last-sequence-number"`
	LastUpdatedMS      int64             `json:"last-updated-ms"`
	LastColumnID       int               `json:"last-column-id"` // Dropped columns count too.
	Schemas            []json.RawMessage `json:"schemas"`
	CurrentSchemaID    int               `json:"current-schema-id"`
	Specs              []Spec            `json:"partition-specs"`
	DefaultSpecID      int               `json:"default-spec-id"`
	Properties         map[string]string `json:"properties"`
	CurrentSnapshotID  int64             `json:"current-snapshot-id"` // -1 without a snapshot
	Refs               map[string]Ref    `json:"refs"`
	Snapshots          []Snapshot        `json:"snapshots"`
	SnapshotLog        []SnapshotEntry   `json:"snapshot-log"`
	MetadataLog        []MetadataEntry   `json:"metadata-log"`

	schema *apache.Schema
	others members
}

// Spec is a partition spec.
type Spec struct {
	ID     int               `json:"spec-id"`
	Fields []json.RawMessage `json:"fields"`
}

// Ref is a branch or a tag. Limits that are 0 are not set.
type Ref struct {
	SnapshotID       int64  `json:"snapshot-id"`
	Type             string `json:"type"`
	MinSnapshots     int64  `json:"min-snapshots-to-keep,omitzero"`
	MaxSnapshotAgeMS int64  `json:"max-snapshot-age-ms,omitzero"`
	MaxRefAgeMS      int64  `json:"max-ref-age-ms,omitzero"`
}

// Snapshot is the state of a table's rows after a commit.
type Snapshot struct {
	ID             int64             `json:"snapshot-id"`
	ParentID       *int64            `json:"parent-snapshot-id,omitzero"`
	SequenceNumber int64             `json:"sequence-number"`
	TimestampMS    int64             `json:"timestamp-ms"`
	ManifestList   string            `json:"manifest-list,omitzero"`
	Summary        map[string]string `json:"summary,omitzero"`
	SchemaID       *int              `json:"schema-id,omitzero"`

	others members
}

// SnapshotEntry records when a snapshot became the current one.
type SnapshotEntry struct {
	SnapshotID  int64 `json:"snapshot-id"`
	TimestampMS int64 `json:"timestamp-ms"`
}

// MetadataEntry names an earlier metadata file.
type MetadataEntry struct {
	File        string `json:"metadata-file"`
	TimestampMS int64  `json:"timestamp-ms"`
}

// NewMetadata returns the metadata of an empty table, with new field ids.
func NewMetadata(location string, schema *apache.Schema, properties map[string]string,
	partitioning ...apache.PartitionField) (*Metadata, error) {
	fresh, err := apache.AssignFreshSchemaIDs(schema, nil)
	if err != nil {
		return nil, err
	}
	return toMetadata(map[string]any{
		"format-version":        formatVersion,
		"table-uuid":            uuid.New().String(),
		"location":              location,
		"last-updated-ms":       time.Now().UnixMilli(),
		"last-column-id":        fresh.HighestFieldID(),
		"schemas":               []*apache.Schema{fresh},
		"current-schema-id":     fresh.ID,
		"partition-specs":       []apache.PartitionSpec{firstSpec(partitioning, schema, fresh)},
		"last-partition-id":     firstPartitionID + len(partitioning) - 1,
		"sort-orders":           json.RawMessage(`[{"order-id":0,"fields":[]}]`),
		"default-sort-order-id": 0,
		"properties":            properties,
	})
}

// toMetadata returns metadata that has the JSON form of v, and shares no memory with it.
func toMetadata(v any) (*Metadata, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	m := new(Metadata)
	return m, m.UnmarshalJSON(data)
}

// UnmarshalJSON parses and validates metadata.
func (m *Metadata) UnmarshalJSON(data []byte) (err error) {
	type plain Metadata
	*m = Metadata{CurrentSnapshotID: -1, Snapshots: []Snapshot{}, SnapshotLog: []SnapshotEntry{}, MetadataLog: []MetadataEntry{}}
	if m.others, err = decodeObject(data, (*plain)(m)); err != nil {
		return err
	}
	if m.Properties == nil {
		m.Properties = map[string]string{}
	}
	if m.Refs == nil {
		m.Refs = map[string]Ref{}
	}
	if main, ok := m.Refs[MainBranch]; ok {
		m.CurrentSnapshotID = main.SnapshotID
	} else if m.CurrentSnapshotID != -1 {
		m.Refs[MainBranch] = Ref{SnapshotID: m.CurrentSnapshotID, Type: "branch"}
	}
	if m.UUID == "" || m.Location == "" {
		return errors.New("the table's UUID or location is missing")
	}
	if m.CurrentSnapshotID != -1 && m.Current() == nil {
		return fmt.Errorf("the current snapshot %d is missing", m.CurrentSnapshotID)
	}
	return m.selectSchema(m.CurrentSchemaID)
}

// MarshalJSON implements json.Marshaler.
func (m *Metadata) MarshalJSON() ([]byte, error) {
	type plain Metadata
	return encodeObject((*plain)(m), m.others)
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Snapshot) UnmarshalJSON(data []byte) (err error) {
	type plain Snapshot
	s.others, err = decodeObject(data, (*plain)(s))
	return err
}

// MarshalJSON implements json.Marshaler.
func (s *Snapshot) MarshalJSON() ([]byte, error) {
	type plain Snapshot
	return encodeObject((*plain)(s), s.others)
}

// selectSchema makes one of the table's schemas the current one.
func (m *Metadata) selectSchema(id int) error {
	for _, raw := range slices.Backward(m.Schemas) {
		schema := new(apache.Schema)
		if err := json.Unmarshal(raw, schema); err != nil {
			return err
		}
		if schema.ID == id {
			m.schema = schema
			m.CurrentSchemaID = id
			return nil
		}
	}
	return fmt.Errorf("schema %d is missing", id)
}

// Schema returns the current schema.
func (m *Metadata) Schema() *apache.Schema { return m.schema }

// Current returns the head of the main branch, or nil if there is none.
func (m *Metadata) Current() *Snapshot { return m.byID()[m.CurrentSnapshotID] }

// Ancestors returns the current snapshot, its parent and so on, up to the first one that has expired.
func (m *Metadata) Ancestors() []Snapshot { return m.ancestors(m.CurrentSnapshotID) }

func (m *Metadata) ancestors(id int64) (line []Snapshot) {
	unvisited := m.byID()
	for s := unvisited[id]; s != nil; s = unvisited[*s.ParentID] {
		line = append(line, *s)
		delete(unvisited, s.ID)
		if s.ParentID == nil {
			break
		}
	}
	return line
}

func (m *Metadata) byID() map[int64]*Snapshot {
	index := make(map[int64]*Snapshot, len(m.Snapshots))
	for i, s := range m.Snapshots {
		index[s.ID] = &m.Snapshots[i]
	}
	return index
}

// Enabled returns a boolean property whose default is true. As in Java, every value but "true" is false.
func (m *Metadata) Enabled(property string) bool {
	value, set := m.Properties[property]
	return !set || strings.EqualFold(value, "true")
}

// Number returns a numeric property, or fallback if it is not set. An invalid value is ErrRefused.
func (m *Metadata) Number(property string, fallback int64) (int64, error) {
	value, set := m.Properties[property]
	if !set {
		return fallback, nil
	}
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err != nil || n < 0 {
		return 0, Refusal("the table property %s is %q: set it to a whole number that is not negative", property, value)
	}
	return n, nil
}
