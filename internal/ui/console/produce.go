package console

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records"
)

// byKey is the partition of a record that goes where its key is, or anywhere without a key.
const byKey = -1

// writeRecord writes a record.
func writeRecord(r *request) (string, error) {
	t, err := r.oneTopic()
	if err != nil {
		return "", err
	}
	d, err := r.decoder(r.ctx)
	if err != nil {
		return "", err
	}
	rec := &kgo.Record{Topic: t.Name, Value: []byte(r.textArea("value"))}
	if r.FormValue("null") != "" {
		rec.Value = nil
	}
	if k := r.FormValue("key"); k != "" {
		rec.Key = []byte(k)
	}
	if rec.Headers, err = parseHeaders(r.FormValue("headers")); err != nil {
		return "", err
	}
	if rec.Partition, err = partitionOf(t, r.FormValue("partition")); err != nil {
		return "", err
	}
	if d.codec.Value.Schema != nil && rec.Value != nil {
		if err := r.matchFraming(t, &d.codec.Value); err != nil {
			return "", err
		}
	}

	var bySchema []records.Part
	for _, part := range records.Parts {
		b := part.Of(&rec.Key, &rec.Value)
		if chosen := d.codec.Chosen(part); chosen.IsPlain() {
			bySchema = append(bySchema, part)
		} else if *b, err = chosen.Encode(*b); err != nil {
			return "", badRequest("the %s can't be encoded: %w", part, err)
		}
	}
	if r.FormValue("encode") != "" {
		if err := r.encode(rec, bySchema); err != nil {
			return "", err
		}
	}
	return string(d.Link("/topic", "name", t.Name)), r.produce(t, rec)
}

// matchFraming makes a chosen schema write values with a schema id, or without one, as the topic's newest value is
// written. The topic's consumers can read only that form.
func (r *request) matchFraming(t client.Topic, e *records.Encoding) error {
	hasValue := func(rec *kgo.Record) bool { return len(rec.Value) > 0 }
	q := client.Newest{Topic: t.Name, Match: hasValue, Most: 1, Within: time.Second, Bytes: neighbourBytes}
	found, err := r.Newest(r.ctx, q)
	if refused(err) || err == nil && len(found.Records) == 0 {
		return nil
	}
	if err != nil {
		return err
	}

	newest := found.Records[0]
	id, _, framed := records.Value.Framed(t.Name, newest.Value, newest.Headers)
	if framed && e.ID.ID == 0 {
		return badRequest("the newest value of %s names schema %s, but a pasted schema has no id: "+
			"give Decode a subject, or use chronik produce --subject with --registry", visible(t.Name), id)
	}
	if _, err := e.Decode(newest.Value); !framed && err == nil {
		e.ID = records.SchemaID{}
	}
	return nil
}

// textArea returns a form field as it was typed. Browsers send each end of a line as CR LF.
func (r *request) textArea(name string) string {
	if wantsJSON(r.Request) {
		return r.FormValue(name)
	}
	return strings.ReplaceAll(r.FormValue(name), "\r\n", "\n")
}

func parseHeaders(text string) (all []kgo.RecordHeader, err error) {
	for line := range strings.Lines(text) {
		if line = strings.TrimRight(line, "\r\n"); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, badRequest("%q is not a header: write NAME=VALUE, one a line", visible(line))
		}
		all = append(all, kgo.RecordHeader{Key: strings.TrimSpace(name), Value: []byte(value)})
	}
	return all, nil
}

// partitionOf reads the number of one of a topic's partitions. An empty text stands for byKey.
func partitionOf(t client.Topic, text string) (int32, error) {
	if text == "" {
		return byKey, nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil || int(n) >= t.Partitions {
		return 0, badRequest("%s has no partition %q", visible(t.Name), visible(text))
	}
	return int32(n), nil
}

// writeError wraps the failure to produce to a topic, which includes the failure to get a producer id.
func writeError(topic string, cause error) error {
	return topicError{"write", topic, fmt.Errorf("the record was not written: %w", cause)}
}

// produce writes a record with the current time, and sets its partition and offset.
func (r *request) produce(t client.Topic, rec *kgo.Record) (err error) {
	partitioner := kgo.ManualPartitioner()
	if rec.Partition == byKey && rec.Key == nil {
		partitioner = kgo.StickyPartitioner()
	} else if rec.Partition == byKey {
		if rec.Partition, err = r.PartitionOfKey(r.ctx, t, rec.Key); err != nil {
			return writeError(t.Name, err)
		}
	}

	const overhead = 4 << 10 // of a request with one batch, in bytes
	cl, err := r.console.pool.client(r.as(), kgo.RecordPartitioner(partitioner), kgo.ProducerBatchMaxBytes(maxRequest-overhead))
	if err != nil {
		return err
	}
	defer cl.Close()
	rec.Timestamp = r.Clock.Now()
	err = cl.ProduceSync(r.ctx, rec).FirstErr()
	if errors.Is(err, kerr.PolicyViolation) { // The client drops the broker's explanation.
		err = failure{http.StatusConflict, fmt.Errorf("%s is a read-only mirror: write to its source, or run chronik link promote", rec.Topic)}
	}
	if err != nil {
		return writeError(rec.Topic, err)
	}
	return nil
}
