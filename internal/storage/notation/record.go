// Package notation parses and formats the text and JSON forms of records, timestamps and log
// positions. The CLI, the console and the HTTP gateway share it.
//
// A position is a user's description of an offset, such as "start", "-100" or a time.
package notation

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// Record is the JSON form of a record. chronik produce --input json reads it and produces the same
// record again. Bytes that are not UTF-8 are given in base64, and their text is null.
type Record struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	Timestamp Stamp    `json:"timestamp"`
	Key       *string  `json:"key"`
	KeyBytes  []byte   `json:"key_base64,omitempty"`
	Value     *string  `json:"value"`
	Bytes     []byte   `json:"value_base64,omitempty"`
	Headers   []Header `json:"headers,omitempty"`
}

type Header struct {
	Name      string  `json:"name"`
	NameBytes []byte  `json:"name_base64,omitempty"`
	Value     *string `json:"value"`
	Bytes     []byte  `json:"value_base64,omitempty"`
}

// Message is a raw record with its topic, partition and offset. It is defined here so that programs
// that embed a node do not depend on a client library.
type Message struct {
	Topic      string
	Partition  int32
	Offset     int64
	Timestamp  time.Time
	Key, Value []byte // nil is null
	Headers    []MessageHeader
}

// MessageHeader is a header of a Message.
type MessageHeader struct {
	Key   string
	Value []byte
}

// NewRecord returns the form of a message in JSON.
func NewRecord(r *Message) Record {
	j := Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: Stamp{r.Timestamp.UTC()}}
	j.Key, j.KeyBytes = textOf(r.Key)
	j.Value, j.Bytes = textOf(r.Value)
	for _, h := range r.Headers {
		hj := Header{Name: h.Key}
		if !utf8.ValidString(h.Key) {
			hj.Name, hj.NameBytes = strings.ToValidUTF8(h.Key, "\ufffd"), []byte(h.Key)
		}
		hj.Value, hj.Bytes = textOf(h.Value)
		j.Headers = append(j.Headers, hj)
	}
	return j
}

func textOf(b []byte) (*string, []byte) {
	switch {
	case b == nil:
		return nil, nil
	case utf8.Valid(b):
		s := string(b)
		return &s, nil
	}
	return nil, b
}

// Stamp is the time of a record: in RFC 3339, or in milliseconds since 1970 if its year does not
// fit in four digits.
type Stamp struct{ time.Time }

// MarshalJSON implements json.Marshaler.
func (s Stamp) MarshalJSON() ([]byte, error) {
	if y := s.Year(); y < 0 || y > 9999 {
		return json.Marshal(s.UnixMilli())
	}
	return s.Time.MarshalJSON()
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Stamp) UnmarshalJSON(b []byte) error {
	var milli int64
	if json.Unmarshal(b, &milli) == nil && string(b) != "null" {
		s.Time = time.UnixMilli(milli)
		return nil
	}
	if err := s.Time.UnmarshalJSON(b); err != nil {
		return fmt.Errorf("timestamp %s is neither RFC 3339 nor a number of milliseconds", b)
	}
	return nil
}

// RecordInput is a Record that is parsed from user input. All fields but the value are optional.
type RecordInput struct {
	Record
	Value given `json:"value"`
}

// given is a JSON string field that distinguishes null from absent.
type given struct {
	there bool
	text  *string
}

// UnmarshalJSON implements json.Unmarshaler.
func (g *given) UnmarshalJSON(b []byte) error {
	g.there = true
	if err := json.Unmarshal(b, &g.text); err != nil {
		return errors.New("the value is not a string or null: to write JSON as a value, give each line as it is, without --input json")
	}
	return nil
}

// ToProduce returns the record to produce.
func (in *RecordInput) ToProduce() (*Message, error) {
	if !in.Value.there && in.Bytes == nil {
		return nil, errors.New(`it has no value: write "value":null for a tombstone`)
	}
	r := &Message{Partition: in.Partition, Timestamp: in.Timestamp.Time, Key: original(in.Key, in.KeyBytes), Value: original(in.Value.text, in.Bytes)}
	for _, h := range in.Headers {
		name := h.Name
		if h.NameBytes != nil {
			name = string(h.NameBytes)
		}
		r.Headers = append(r.Headers, MessageHeader{Key: name, Value: original(h.Value, h.Bytes)})
	}
	return r, nil
}

// original is the inverse of textOf.
func original(text *string, raw []byte) []byte {
	if text != nil {
		return []byte(*text)
	}
	return raw
}
