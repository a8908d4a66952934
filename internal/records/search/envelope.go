package search

import (
	"cmp"
	"encoding/base64"
	"iter"
	"slices"

	"github.com/chronik-go/chronik/internal/schema/connect"
)

// Unwrapped is a key or a value without its envelopes. An envelope is a JSON object of Kafka Connect's JsonConverter, of
// Debezium or of CloudEvents that carries the application's data in one member. The slices may be parts of the record.
type Unwrapped struct {
	// Event is the operation of a Debezium change event, or the type of a CloudEvent. It may be empty.
	Event string
	// Data is the content of the innermost envelope.
	Data []byte
	// Payload is everything but Connect's schema.
	Payload []byte
}

// Unwrap removes the envelopes of a key or a value. If it has none, Data and Payload are b.
func Unwrap(b []byte) Unwrapped {
	u := Unwrapped{Data: b, Payload: b}
	for depth, e := range envelopes(b) {
		u.Event = cmp.Or(e.event, u.Event)
		u.Data = e.content
		if depth == 0 && e.member == "payload" {
			u.Payload = e.content
		}
	}
	return u
}

// envelope is an opened envelope.
type envelope struct {
	member  string // the name of the member that has the content
	content []byte // without quotes if it is a string, because that may hold JSON too
	event   string
	// optional has the members that only some envelopes of this kind have. A path that begins with one never means the content.
	optional []string
	// operationField names the member that has Debezium's operation, if there is one.
	operationField string
}

// maxEnvelopes allows for a change event with Connect's schema inside a CloudEvent.
const maxEnvelopes = 3

// envelopes yields the envelopes of b with their depths, the outermost first.
func envelopes(b []byte) iter.Seq2[int, envelope] {
	return func(yield func(int, envelope) bool) {
		inChange := false
		for depth := range maxEnvelopes {
			e, ok := open(b, inChange)
			if !ok || !yield(depth, e) {
				return
			}
			b = e.content
			inChange = e.operationField == cloudOperation || inChange && e.member == "payload"
		}
	}
}

// operations names the values of op in Debezium's change events.
var operations = map[string]string{"c": "create", "u": "update", "d": "delete", "r": "snapshot", "t": "truncate"}

var (
	optionalInChanges     = []string{"before", "after", "transaction"}
	optionalInCloudEvents = []string{"subject", "time", "dataschema", "datacontenttype"}
)

// cloudOperation replaces op in Debezium's CloudEvents format, whose data has only before and after.
const cloudOperation = "iodebeziumop"

// open recognizes an envelope by its members. inChange says that b is the data of a CloudEvent from Debezium.
func open(b []byte, inChange bool) (e envelope, ok bool) {
	raw := map[string][]byte{}
	count := 0
	for name, content := range members(b) {
		count++
		switch string(name) {
		case "schema", "payload", "op", "source", "before", "after", "specversion", "type", "data", "data_base64", "subject", "id", cloudOperation:
			raw[string(name)] = content
		}
	}
	hasRow := raw["after"] != nil || raw["before"] != nil
	var carriers []string // The first of these members that is not null has the content.
	switch operation := operations[string(decode(raw["op"]).text)]; {
	case count == 2 && raw["schema"] != nil && raw["payload"] != nil:
		return envelope{member: "payload", content: decode(raw["payload"]).text}, true
	case operation != "" && decode(raw["source"]).kind == nested && (hasRow || operation == "truncate"):
		e.operationField = "op"
		e.event = operation
		e.optional = optionalInChanges
		carriers = []string{"after", "before", "source"}
	case inChange && hasRow:
		e.optional = []string{"before", "after"}
		carriers = []string{"after", "before"}
	case raw["specversion"] != nil && raw["type"] != nil:
		e.event = string(decode(raw["type"]).text)
		if name := operations[string(decode(raw[cloudOperation]).text)]; name != "" {
			e.event = name
			e.operationField = cloudOperation
		}
		e.optional = optionalInCloudEvents
		carriers = []string{"data", "data_base64", "subject", "id"}
	}
	for _, name := range carriers {
		v := decode(raw[name])
		if v.kind == absent || v.null() {
			continue
		}
		e.member = name
		e.content = v.text
		if name == "data_base64" {
			var err error
			e.content, err = base64.StdEncoding.AppendDecode([]byte{}, v.text)
			return e, err == nil
		}
		return e, true
	}
	return envelope{}, false
}

// members yields the names and the raw values of the JSON object in b, and nothing for other bytes.
func members(b []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, raw []byte) bool) {
		rest := connect.Trim(b)
		if len(rest) == 0 || rest[0] != '{' {
			return
		}
		for name, raw := range connect.Container(rest).Parts {
			if !yield(decode(name).text, raw) {
				return
			}
		}
	}
}

// lookupInside finds a field in the content of b's envelopes.
func lookupInside(b []byte, path []string) value {
	for _, e := range envelopes(b) {
		if len(path) > 0 && slices.Contains(e.optional, path[0]) {
			break
		}
		if v := lookup(e.content, path); v.kind != absent {
			return v
		}
	}
	return value{}
}
