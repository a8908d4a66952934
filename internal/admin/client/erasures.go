package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

var errNoErasure = errors.New("this broker can't erase a key: that needs Chronik 0.9.0 or later")

// Erasure sends an adminapi.ErasureQuery.
func (s *Cluster) Erasure(ctx context.Context, q adminapi.ErasureQuery) (*adminapi.ErasureStatus, error) {
	status, err := describeTagged[adminapi.ErasureStatus](ctx, s, adminapi.ErasureTag, q, errNoErasure)
	if err == nil && status.Code != 0 {
		return nil, ResponseError(status.Code, status.Error)
	}
	return status, err
}

// KeyHistory describes the records with one key in one partition.
type KeyHistory struct {
	Partition int32
	Key       []byte
	// Records counts them, whether they are committed or not.
	Records int64
	// Last is the offset of the last one, and Newest their largest timestamp.
	Last   int64
	Newest time.Time
	// Deleted says that the last one is a tombstone, which has no headers and which no transaction can abort.
	Deleted bool
}

// FindKey reads a whole topic, because producers may choose any partition for a key. If the key has a schema, it is
// also found with the ids of the subject's other versions. If the schemas can't be read, unsure has the other ids that occur.
func (s *Cluster) FindKey(
	ctx context.Context, topic string, key []byte, hasSchema bool,
) (found []KeyHistory, unsure []uint32, err error) {
	id, payload, framed := schema.Frame(key)
	match := func(r *kgo.Record) bool {
		if !framed || !hasSchema { // A binary number may look like a frame.
			return r.Key != nil && bytes.Equal(r.Key, key)
		}
		_, other, ok := schema.Frame(r.Key)
		return ok && bytes.Equal(other, payload)
	}

	index := map[string]int{} // by partition and key
	err = s.Scan(ctx, Newest{Topic: topic, Match: match}, func(r *kgo.Record) error {
		name := fmt.Sprint(r.Partition, r.Key)
		if _, known := index[name]; !known {
			index[name] = len(found)
			found = append(found, KeyHistory{Partition: r.Partition, Key: bytes.Clone(r.Key)})
		}

		h := &found[index[name]]
		h.Records++
		h.Last = r.Offset
		h.Deleted = r.Value == nil && len(r.Headers) == 0 && !r.Attrs.IsTransactional()
		if r.Timestamp.After(h.Newest) {
			h.Newest = r.Timestamp
		}
		return nil
	})

	hasOtherID := func(h KeyHistory) bool { return !bytes.Equal(h.Key, key) }
	if err != nil || !slices.ContainsFunc(found, hasOtherID) {
		return found, nil, err
	}

	var registry Registry
	unreadable := s.UpdateRegistry(ctx, &registry) != nil
	found = slices.DeleteFunc(found, func(h KeyHistory) bool {
		other, _, _ := schema.Frame(h.Key)
		if other != id && unreadable && !slices.Contains(unsure, other) {
			unsure = append(unsure, other)
		}
		return other != id && !registry.sameSubject(id, other)
	})
	return found, unsure, nil
}

// LogStarts returns the log start offsets of a topic's partitions.
func (s *Cluster) LogStarts(ctx context.Context, topic string) (map[int32]int64, error) {
	listed, err := offsets(ctx, topic, s.Admin.ListStartOffsets)
	if err != nil {
		return nil, err
	}

	starts := map[int32]int64{}
	for index, start := range listed {
		if start.Err != nil {
			return nil, fmt.Errorf("%s: %w", PartitionName(topic, index), start.Err)
		}
		starts[index] = start.Offset
	}
	return starts, nil
}

// sameSubject reports whether two schema ids are versions of one subject.
func (g *Registry) sameSubject(a, b uint32) bool {
	return slices.ContainsFunc(g.ByID("", int32(a)), func(v *catalog.Version) bool {
		return slices.ContainsFunc(g.Versions(v.Subject), func(w *catalog.Version) bool { return w.ID == int32(b) })
	})
}

// WriteTombstones appends a tombstone to each history that is not Deleted, and updates it.
func (s *Cluster) WriteTombstones(ctx context.Context, topic string, all []KeyHistory) error {
	producer, err := kgo.NewClient(append(slices.Clone(s.Client.Opts()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		return err
	}
	defer producer.Close()

	tombstones := map[*kgo.Record]*KeyHistory{}
	var records []*kgo.Record
	for i, h := range all {
		if !h.Deleted {
			r := &kgo.Record{Topic: topic, Partition: h.Partition, Key: h.Key, Timestamp: s.now()}
			records = append(records, r)
			tombstones[r] = &all[i]
		}
	}

	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, producer.Close) // Only that ends a request which has been sent.
	defer stop()

	for _, result := range producer.ProduceSync(ctx, records...) {
		if result.Err != nil {
			err = cmp.Or(err, fmt.Errorf("writing the tombstone to %s: %w", PartitionName(topic, result.Record.Partition), result.Err))
			continue
		}
		tombstones[result.Record].Last = result.Record.Offset
		tombstones[result.Record].Deleted = true
	}
	return err
}
