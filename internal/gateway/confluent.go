package gateway

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// This file implements the produce endpoints of Confluent's REST API v2, with Strimzi's headers, timestamps and text
// format.

// serveProduce handles a produce request of Confluent's API. It waits for the records to be committed even with
// Strimzi's async=true, because status 200 guarantees that they were written.
func serveProduce(x *exchange) error {
	form, err := formatOf(x.r.Header.Get("Content-Type"))
	if err != nil {
		return err
	}
	index := anyPartition
	if text := x.r.PathValue("partition"); text != "" {
		if index, err = parsePartition(text); err != nil {
			return err
		}
	}
	body, err := x.text()
	if err != nil {
		return err
	}
	if form.text && !utf8.Valid(body) { // Package json would replace the bytes.
		return malformed("the body is not UTF-8: %s", nameTheCharset)
	}
	in := input{x: x, confluent: true}
	key, value := givenSchema{part: records.Key}, givenSchema{part: records.Value}
	fields := map[string]any{"key_schema": &key.text, "key_schema_id": &key.id, "value_schema": &value.text, "value_schema_id": &value.id}
	if err := in.readConfluent(body, form, index, fields); err != nil {
		return err
	}
	if err := in.encodeByGiven(form.schema, &key, &value); err != nil {
		return in.noteRegistered(err)
	}
	ids := map[string]*int32{"key_schema_id": key.id, "value_schema_id": value.id}
	outcomes, err := x.write(&in)
	err = in.noteRegistered(err)
	if outcomes == nil {
		return err
	}
	x.answerWrite(err, outcomes, confluentOffsets, ids)
	return nil
}

func confluentOffsets(outcomes []outcome) any {
	type offset struct {
		Partition *int32  `json:"partition"`
		Offset    *int64  `json:"offset"`
		ErrorCode *int    `json:"error_code"`
		Error     *string `json:"error"`
	}
	offsets := make([]offset, len(outcomes))
	for i, o := range outcomes {
		if o.refusal == nil {
			offsets[i] = offset{Partition: &outcomes[i].Partition, Offset: o.Offset}
		} else {
			offsets[i] = offset{ErrorCode: &o.Code, Error: &o.Message}
		}
	}
	return offsets
}

// format says how the records of a body are written.
type format struct {
	read   recordReader
	text   bool        // the body must be valid UTF-8
	schema schema.Type // empty if the records are not serialized with a schema
}

// A recordReader reads the next record of a body.
type recordReader func(*jsontext.Decoder) (*notation.Message, error)

func schemaFormat(of schema.Type) format {
	return format{read: embedded(jsonValue, jsonValue), text: true, schema: of}
}

// formatOf returns the format of a content type. Version 1 has the same bodies.
func formatOf(contentType string) (format, error) {
	media, _, _ := mime.ParseMediaType(contentType)
	switch strings.Replace(strings.TrimPrefix(media, "application/"), ".v1+", ".v2+", 1) {
	case "vnd.kafka.json.v2+json":
		return format{read: embedded(jsonKey, jsonValue)}, nil
	case "vnd.kafka.binary.v2+json", "vnd.kafka.v2+json", "vnd.kafka+json", "json", "octet-stream":
		decoded := func(b []byte) []byte { return b }
		return format{read: embedded(decoded, decoded)}, nil
	case "vnd.kafka.text.v2+json":
		return format{read: embedded(textValue, textValue), text: true}, nil
	case "vnd.kafka.avro.v2+json":
		return schemaFormat(schema.Avro), nil
	case "vnd.kafka.protobuf.v2+json":
		return schemaFormat(schema.Protobuf), nil
	case "vnd.kafka.jsonschema.v2+json":
		return schemaFormat(schema.JSON), nil
	}
	return format{}, Refuse(http.StatusUnsupportedMediaType, "the Content-Type must be application/vnd.kafka.json.v2+json, or have binary, text, "+
		"avro, protobuf or jsonschema in place of the first json: to write any body as one value, POST it to /topics/TOPIC/records")
}

// embedded returns the reader of records whose keys and values are decoded as T, and then turned into bytes.
func embedded[T any](key, value func(T) []byte) recordReader {
	type header struct {
		Key   string
		Value []byte
	}
	return func(from *jsontext.Decoder) (*notation.Message, error) {
		var given *struct {
			Key, Value T
			Partition  *int32
			Timestamp  *int64
			Headers    short[header]
		}
		if err := json.UnmarshalDecode(from, &given); err != nil {
			return nil, err
		}
		if given == nil {
			return nil, errors.New("it is null")
		}
		r := &notation.Message{Key: key(given.Key), Value: value(given.Value), Partition: anyPartition}
		if given.Partition != nil {
			if r.Partition = *given.Partition; r.Partition < 0 {
				return nil, errors.New("its partition is negative")
			}
		}
		if given.Timestamp != nil {
			r.Timestamp = time.UnixMilli(*given.Timestamp)
		}
		for _, h := range given.Headers {
			r.Headers = append(r.Headers, notation.MessageHeader(h))
		}
		return r, nil
	}
}

func textValue(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

// jsonValue returns valid JSON without white space, and nil for null.
func jsonValue(raw jsontext.Value) []byte {
	if raw == nil || string(raw) == "null" {
		return nil
	}
	if raw[0] == '"' || !bytes.ContainsAny(raw, " \t\r\n") {
		return raw
	}
	_ = raw.Compact() // The decoder has validated and copied it.
	return raw
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// jsonKey is jsonValue with strings spelt as Jackson does, which writes the keys in Confluent's proxy. So Python's
// "\u00e9" and JavaScript's "é" are one key, and stay in the partition that they had with that proxy.
func jsonKey(raw jsontext.Value) []byte {
	key := jsonValue(raw)
	if !slices.ContainsFunc(key, func(c byte) bool { return c == '\\' || c >= utf8.RuneSelf }) || !utf8.Valid(key) {
		return key
	}
	return jsonString.ReplaceAllFunc(key, func(quoted []byte) []byte {
		text, _ := jsontext.AppendUnquote(nil, quoted) // It replaces half of a surrogate pair.
		out := []byte{'"'}
		for _, unit := range utf16.Encode(bytes.Runes(text)) {
			c := rune(unit)
			if at := strings.IndexRune("\"\\\b\f\n\r\t", c); at >= 0 {
				out = append(out, '\\', `"\bfnrt`[at])
			} else if c < ' ' || utf16.IsSurrogate(c) {
				out = fmt.Appendf(out, `\u%04X`, unit)
			} else {
				out = utf8.AppendRune(out, c)
			}
		}
		return append(out, '"')
	})
}

var errEnvelope = malformed(`the body must be JSON of the form {"records":[{"value":...}]}`)

// readConfluent parses the body of a produce request. Unless index is anyPartition, all records are assigned to that
// partition. schemas has the destination of each field that names a schema.
func (in *input) readConfluent(body []byte, form format, index int32, schemas map[string]any) error {
	done, err := in.x.reserveParser(body)
	if err != nil {
		return err
	}
	defer done()
	from := jsonDecoder(body)
	if !nextIs(from, '{') {
		return errEnvelope
	}
	for more(from) {
		token, _ := from.ReadToken() // After an error it matches no name.
		switch name := token.String(); {
		case name == "records":
			if err := in.readList(from, form.read, index); err != nil {
				return err
			}
		case schemas[name] == nil:
			return errEnvelope
		case form.schema == "": // The other formats ignore schemas.
			if from.SkipValue() != nil {
				return errEnvelope
			}
		case json.UnmarshalDecode(from, schemas[name]) != nil:
			return malformed("%s is malformed: give a schema as a JSON string, and an id as a number", name)
		}
	}
	if !nextIs(from, '}') {
		return errEnvelope
	}
	return expectEnd(from, body)
}

func (in *input) readList(from *jsontext.Decoder, decode recordReader, index int32) error {
	if !nextIs(from, '[') {
		return errEnvelope
	}
	for more(from) {
		r, err := decode(from)
		if err != nil {
			return in.unreadable(err)
		}
		if index != anyPartition {
			r.Partition = index
		}
		if err := in.add(r); err != nil {
			return err
		}
	}
	if !nextIs(from, ']') {
		return errEnvelope
	}
	return nil
}
