package console

import (
	"bytes"
	"html/template"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/records/serde"
)

// eraseWait is how long the console waits for the replicas. The rest of the request's time is for reading the topic.
const eraseWait = requestTime * 2 / 3

var eraseForm = form[change.EraseKey]{
	title: "Erase a key", nav: "Topics", button: "Erase the key",
	parse: parseErasure,
	back:  func(e change.EraseKey) template.URL { return path("/topic/partitions", "name", e.Topic) },
}

// parseErasure encodes the key in the chosen format, or else with the topic's key schema if it has one.
func parseErasure(r *request) (change.EraseKey, error) {
	var format serde.Format
	if err := format.Set(r.FormValue("key-format")); err != nil {
		return change.EraseKey{}, err
	}

	e, err := change.ParseEraseKey(r.FormValue("name"), r.FormValue("key"), format)
	e.Wait = eraseWait
	if err != nil || format.Chosen() {
		return e, err
	}

	encoded := &kgo.Record{Topic: e.Topic, Key: e.Key}
	err = r.encode(encoded, []records.Part{records.Key})
	e.HasSchema = !bytes.Equal(encoded.Key, e.Key)
	e.Key = encoded.Key
	return e, err
}
