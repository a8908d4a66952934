package upgrade

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/storage/batchgen"
)

// oddTopics hold the acknowledged ones of batches in all shapes, valid and invalid, that clients
// send: one topic those that consumers can read, another one the rest. Each node leads a partition,
// so that leaders of both releases receive some while the cluster is upgraded.
type oddTopics struct {
	c       *cluster
	began   int64 // ms since 1970
	batches int   // sent so far
	taken   map[string][oddPartitions][]taken
}

const (
	healthyTopic, oddTopic = "odd-sound", "odd-others"
	oddPartitions          = 3
)

// taken is a batch that was acknowledged.
type taken struct {
	shape  string
	raw    []byte
	offset int64
	at     int64 // the time of the first record
	asSent bool  // its leader ran the first release, which stores headers unchanged
}

func fillOdd(c *cluster) *oddTopics {
	c.t.Helper()
	o := &oddTopics{c: c, began: time.Now().Add(-time.Minute).UnixMilli(), taken: map[string][oddPartitions][]taken{}}
	c.create(healthyTopic, oddPartitions, "retention.ms=-1")
	c.create(oddTopic, oddPartitions, "retention.ms=-1") // some records say that they are ancient
	o.more()
	if n := len(o.taken[oddTopic][0]); n < 20 {
		c.t.Fatalf("the previous release took %d batches that are wrong or odd: this checks nothing", n)
	}
	return o
}

// more sends each shape to each partition.
func (o *oddTopics) more() {
	o.c.t.Helper()
	for _, shape := range batchgen.Shapes() {
		topic := oddTopic
		if shape.Valid {
			topic = healthyTopic
		}
		at := o.began + int64(10*o.batches)
		o.batches++
		raw := shape.Batch(batchgen.Plain(batchgen.Record{Key: []byte("a"), Value: []byte("first"), Time: at},
			batchgen.Record{Key: []byte("b"), Value: []byte("second"), Time: at + 1}))
		of := o.taken[topic]
		for part := range int32(oddPartitions) {
			o.c.within("sending "+shape.Name, func(ctx context.Context) error {
				m, err := o.c.admin.Metadata(ctx, topic)
				if err != nil {
					return err
				}
				leader := m.Topics[topic].Partitions[part].Leader
				offset, err := o.c.produce(ctx, topic, part, raw)
				var refused *kerr.Error
				if errors.As(err, &refused) {
					return nil
				}
				if n := len(of[part]); n > 0 && offset <= of[part][n-1].offset {
					return err // a duplicate of an earlier round, recognized by the producer's sequence
				}
				of[part] = append(of[part], taken{shape.Name, raw, offset, at, o.c.runs[int(leader)].release == v010})
				return err
			})
		}
		o.taken[topic] = of
	}
}

// check reads all batches back. Each must be served as it was sent, and must not keep those behind
// it from being served.
func (o *oddTopics) check() {
	o.c.t.Helper()
	for topic, partitions := range o.taken {
		for part, batches := range partitions {
			o.c.eventually("reading "+topic, func(ctx context.Context) error {
				var got []byte
				for _, b := range batches {
					if len(got) == 0 {
						var err error
						if got, err = o.c.fetch(ctx, topic, int32(part), b.offset); err != nil {
							return fmt.Errorf("%s-%d at %d, %s: %w", topic, part, b.offset, b.shape, err)
						}
					}
					if len(got) < endOfHeader || len(got) < endOfLength+int(binary.BigEndian.Uint32(got[endOfLength-4:])) {
						return fmt.Errorf("%s-%d at %d, %s: %d bytes are served", topic, part, b.offset, b.shape, len(got))
					}
					size := endOfLength + int(binary.BigEndian.Uint32(got[endOfLength-4:]))
					sent, is := b.raw, got[:size]
					switch {
					case b.asSent:
						sent, is = sent[endOfEpoch:], is[endOfEpoch:]
					case topic == healthyTopic:
						sent, is = sent[endOfHeader:], is[endOfHeader:] // the leader corrects the header
					default:
						sent, is = nil, nil // the leader may correct the offsets of the records as well
					}
					if offset := int64(binary.BigEndian.Uint64(got)); offset != b.offset || !bytes.Equal(is, sent) {
						o.c.t.Fatalf("%s: %s-%d, %s: served at %d as %.200q, sent at %d as %.200q", o.c.versions(), topic, part, b.shape, offset, got[:size], b.offset, b.raw)
					}
					got = got[size:]
				}
				return nil
			})
		}
	}
}

// checkTimes looks up every valid batch by its time. Servers of this release find it even if its
// header is wrong.
func (o *oddTopics) checkTimes() {
	o.c.t.Helper()
	for part, batches := range o.taken[healthyTopic] {
		for _, b := range batches {
			o.c.lookup(healthyTopic, int32(part), b.at, b.offset)
			o.c.lookup(healthyTopic, int32(part), b.at+1, b.offset+1)
		}
	}
	// Some of the other batches are unreadable. The server must not treat them as damage, or refuse
	// the lookup.
	o.c.eventually("a lookup by time among wrong batches", func(ctx context.Context) error {
		listed, err := o.c.admin.ListOffsetsAfterMilli(ctx, o.began, oddTopic)
		if err == nil {
			err = listed.Error()
		}
		return err
	})
}
