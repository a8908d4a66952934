package upgrade

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// validatedTopic is the topic for which the cluster file enables schema validation.
const validatedTopic, validatedPartitions = "invoices", 3

// withSchemaID returns a value in the schema registry's wire format.
func withSchemaID(id int) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), 0)
}

// checkValidation registers another version of the topic's subject. Each partition's leader must
// accept the first and the new version, and reject other values without storing them.
func (c *cluster) checkValidation(step int) {
	c.t.Helper()
	const subject = validatedTopic + "-value"
	n := c.Nodes[step%len(c.Nodes)]
	latest := c.register(n, subject, "avro", avroSchema(step))
	first := c.askRegistry(n, "/subjects/"+subject+"/versions/1")
	foreign := c.askRegistry(n, "/subjects/notes-value/versions/1")
	cases := []struct {
		name  string
		value []byte
		want  error
	}{
		{"no schema", []byte(payment), kerr.InvalidRecord},
		{"the schema of another subject", withSchemaID(foreign.ID), kerr.InvalidRecord},
		{"the first version", withSchemaID(first.ID), nil},
		{"the latest version", withSchemaID(latest.ID), nil},
	}
	cl := c.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	c.within(c.versions()+": schema validation", func(ctx context.Context) error {
		for part := range int32(validatedPartitions) {
			var last *kgo.Record
			for _, test := range cases {
				last = &kgo.Record{Topic: validatedTopic, Partition: part, Value: test.value, Timestamp: c.clock.Now()}
				if err := cl.ProduceSync(ctx, last).FirstErr(); !errors.Is(err, test.want) {
					return fmt.Errorf("a record with %s gets %v in partition %d, want %v", test.name, err, part, test.want)
				}
			}
			if stored := withoutGap(last.Offset) + 1; stored != int64(2*step) {
				return fmt.Errorf("partition %d has %d records, want %d", part, stored, 2*step)
			}
		}
		return nil
	})
}
