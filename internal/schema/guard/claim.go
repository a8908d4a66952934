package guard

import (
	"encoding/binary"
	"fmt"
	"uuid"

	"github.com/chronik-go/chronik/internal/config"
)

// Claim says that a schema is a version of a subject, in any context. A soft-deleted version counts,
// because consumers still find it. Nodes exchange claims, so their JSON must not change.
type Claim struct {
	Subject Subject `json:"subject"`
	Ref     Ref     `json:"ref"`
}

// Ref names a schema by its GUID, or by its id if the GUID is zero.
type Ref struct {
	ID   int32     `json:"id,omitzero"`
	GUID uuid.UUID `json:"guid,omitzero"`
}

// read sets a zero Ref from the start of a frame: the byte 0 and an id, or the byte 1 and a GUID. It
// returns false for other bytes.
func (r *Ref) read(frame []byte) bool {
	switch {
	case len(frame) > 4 && frame[0] == 0:
		r.ID = int32(binary.BigEndian.Uint32(frame[1:]))
		return true
	case len(frame) > len(r.GUID) && frame[0] == 1:
		r.GUID = uuid.UUID(frame[1:])
	}
	return r.GUID != uuid.Nil()
}

// String returns the GUID or the id.
func (r Ref) String() string {
	if r.GUID != uuid.Nil() {
		return r.GUID.String()
	}
	return fmt.Sprint(uint32(r.ID))
}

// Subject is the name of a subject without its context.
type Subject struct {
	Name string `json:"name"`
	// ByRecord says that Name is followed by the full name of a record that the schema describes.
	ByRecord bool `json:"byRecord,omitzero"`
}

func subjectFor(topic, part, strategy string) Subject {
	switch strategy {
	case config.RecordNameStrategy:
		return Subject{ByRecord: true}
	case config.TopicRecordNameStrategy:
		return Subject{Name: topic + "-", ByRecord: true}
	}
	return Subject{Name: topic + "-" + part}
}

// String describes the subject for an error.
func (s Subject) String() string {
	if s.ByRecord {
		return "the subject " + s.Name + "NAME, where NAME is the full name of its record"
	}
	return "the subject " + s.Name
}
