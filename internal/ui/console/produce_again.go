package console

import (
	"bytes"
	"cmp"
	"fmt"
	"html/template"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records"
)

// A stored record can be produced again, with or without changes. A browser's form can't carry arbitrary bytes, so the
// node reads the record again when the form arrives, and copies every part that the user has not edited.

// maxEditable is the longest key, value or list of headers that the form lets the user edit, in bytes.
const maxEditable = 100 << 10

// draft is the key, the value or the headers of a record in the form.
type draft struct {
	Name   string `json:"name"`
	Text   string `json:"text"`
	Remark string `json:"remark,omitempty"`
	// Editable means that Text survives a browser, and encodes to exactly the stored bytes.
	Editable bool `json:"editable"`
	// set puts an edited text into a record.
	set func(rec *kgo.Record, text string) error
}

// offer makes the draft editable, if a browser shows all of the text and returns it unchanged.
func (d *draft) offer(text string) {
	if len(text) <= maxEditable && lines(text) == text {
		d.Text = text
		d.Editable = true
	}
}

// Rows returns the height of the text area.
func (d draft) Rows() int { return min(1+strings.Count(d.Text, "\n")+len(d.Text)/64, 16) }

func partDraft(d *decoder, rec *kgo.Record, part records.Part) draft {
	out := draft{Name: string(part)}
	stored := part.Of(rec.Key, rec.Value)
	encoding, framed, err := d.codec.Encoding(d.ctx, part, rec.Topic, stored, rec.Headers)
	if err != nil {
		return out
	}
	text, err := encoding.Decode(framed)
	if err != nil {
		return out
	}

	switch {
	case encoding.Format.Chosen():
		out.Remark = "encoded as " + encoding.Format.String()
	case encoding.ID.ID != 0:
		out.Remark = "encoded with schema " + encoding.ID.String()
	case encoding.Schema != nil:
		out.Remark = "encoded with the chosen schema"
	}
	if stored == nil {
		out.Remark = "null if left empty"
	}
	if again, err := encoding.Encode(text); err == nil && bytes.Equal(again, stored) {
		out.offer(string(text))
	}
	out.set = func(rec *kgo.Record, text string) (err error) {
		if part == records.Key && text == "" {
			rec.Key = nil
			return nil
		}
		*part.Of(&rec.Key, &rec.Value), err = encoding.Encode([]byte(text))
		return err
	}
	return out
}

func headersDraft(rec *kgo.Record) draft {
	out := draft{Name: "headers", Remark: "name=value, one a line", set: func(rec *kgo.Record, text string) (err error) {
		rec.Headers, err = parseHeaders(text)
		return err
	}}
	var text strings.Builder
	for _, h := range rec.Headers {
		if fmt.Fprintf(&text, "%s=%s\n", h.Key, h.Value); text.Len() > maxEditable {
			return out
		}
	}
	if again, _ := parseHeaders(text.String()); len(rec.Headers) == 0 || reflect.DeepEqual(again, rec.Headers) {
		out.offer(text.String())
	}
	return out
}

// againPage is the form that produces a record again.
type againPage struct {
	Drafts   []draft     `json:"parts"`
	Seen     string      `json:"seen"`
	Withheld string      `json:"transaction,omitempty"`
	Record   *kgo.Record `json:"-"`
	display  display
}

// Back returns the URL of the original's page.
func (p againPage) Back() template.URL { return recordLink(p.display, "/record", p.Record) }

func newAgainPage(r *request) (p againPage, err error) {
	t, err := r.oneTopic()
	if err != nil {
		return p, err
	}
	partition, offset, err := recordPosition(r)
	if err != nil {
		return p, err
	}
	rec, err := r.Record(r.ctx, t.Name, partition, offset)
	if err != nil {
		return p, err
	}
	if rec.Offset != offset {
		return p, notFound("there is no record at offset %d: compaction may have removed it", offset)
	}
	d, err := r.decoder(r.ctx)
	if err != nil {
		return p, err
	}
	drafts := []draft{partDraft(d, rec, records.Key), partDraft(d, rec, records.Value), headersDraft(rec)}
	return againPage{Drafts: drafts, Seen: seen([]any{t.ID, drafts}), Record: rec, display: d.display}, nil
}

func planProduceAgain(r *request) (view, error) {
	p, err := newAgainPage(r)
	if err != nil {
		return view{}, err
	}
	p.Withheld = r.withheld(p.Record)[p.Record]
	return view{Title: "Produce a record again", Nav: "Topics", Data: p}, nil
}

// produceAgain writes the copy. It leads back to the original, because the user may not be allowed to read the target.
func produceAgain(r *request) (string, error) {
	p, err := newAgainPage(r)
	if err != nil {
		return "", err
	}
	if p.Seen != r.PostFormValue("seen") {
		return "", errChanged
	}
	original := p.Record
	name := cmp.Or(strings.TrimSpace(r.PostFormValue("to")), original.Topic)
	target, err := r.topicNamed(name)
	if err != nil {
		return "", writeError(name, err)
	}
	rec := &kgo.Record{Topic: name, Key: original.Key, Value: original.Value, Headers: original.Headers}
	if rec.Partition, err = partitionOf(target, strings.TrimSpace(r.PostFormValue("to-partition"))); err != nil {
		return "", err
	}
	for _, d := range p.Drafts {
		text := r.textArea(d.Name)
		if !r.Form.Has(d.Name) || text == d.Text {
			continue
		}
		if !d.Editable {
			return "", badRequest("the %s of this record can't be edited", d.Name)
		}
		if err := d.set(rec, text); err != nil {
			return "", badRequest("the %s can't be encoded: %w", d.Name, err)
		}
	}
	if rec.Partition == byKey && bytes.Equal(rec.Key, original.Key) {
		rec.Partition = homeOf(original, target)
	}
	if err := r.produce(target, rec); err != nil {
		return "", err
	}
	return string(recordLink(p.display, "/record", original, "copy", fmt.Sprint(name, " ", rec.Partition, " ", rec.Offset))), nil
}

// homeOf returns the partition of a topic in which a record is, or from which it came as a dead letter, or else byKey.
// Hashing the key could give another one, because producers differ in their partitioners.
func homeOf(rec *kgo.Record, t client.Topic) int32 {
	if rec.Topic == t.Name {
		return rec.Partition
	}
	if source, ok := client.SourcePartition(rec, t); ok {
		return source
	}
	return byKey
}

// producedCopy returns the position of the record that produceAgain has just written, or nil.
func producedCopy(r *request) *kgo.Record {
	rec := new(kgo.Record)
	if _, err := fmt.Sscan(r.FormValue("copy"), &rec.Topic, &rec.Partition, &rec.Offset); err != nil {
		return nil
	}
	return rec
}
