package recordcmd

import (
	"context"
	"fmt"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records/serde"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// deserializers is the part of consume that decodes what Kafka's standard serializers write.
type deserializers struct {
	key, value           serde.Format
	keyGuess, valueGuess serde.Guesser // observe the records that --where has searched
}

func (d *deserializers) flags(f *pflag.FlagSet) {
	f.Var(&d.key, "key-format", "decode keys that one of Kafka's standard serializers has written: "+serde.Help)
	f.Var(&d.value, "value-format", "decode values, as --key-format does for keys")
}

// decode replaces a record's key and value by their text. A chosen format takes precedence over the schema registry,
// because a binary number can look like a schema id.
func (r *reader) decode(ctx context.Context, rec *kgo.Record) error {
	if r.c.schemas.on {
		if err := r.decodeBySchema(ctx, rec); err != nil {
			return err
		}
	}

	r.deserialize(client.KeyPart, r.c.formats.key, rec)
	r.deserialize(client.ValuePart, r.c.formats.value, rec)
	return nil
}

func (r *reader) deserialize(part client.Part, f serde.Format, rec *kgo.Record) {
	if !f.Chosen() {
		return
	}
	text, ok := f.Decode(*part.Of(rec))
	if !ok {
		r.s.Note(fmt.Sprintf("%ss that do not fit the format %s are printed as they are", part, f))
	}
	*part.Of(rec) = text
}

// decodeBySchema decodes the parts of a record that have a registered schema and no chosen format.
func (r *reader) decodeBySchema(ctx context.Context, rec *kgo.Record) error {
	key := rec.Key
	value := rec.Value
	if r.c.formats.key.Chosen() {
		rec.Key = nil
		defer func() { rec.Key = key }()
	}
	if r.c.formats.value.Chosen() {
		rec.Value = nil
		defer func() { rec.Value = value }()
	}
	return r.c.schemas.decode(ctx, r.s, rec)
}

func (d *deserializers) observe(rec *kgo.Record) {
	d.keyGuess.Observe(rec.Key)
	d.valueGuess.Observe(rec.Value)
}

// suggest names the flags with which --where can compare the binary numbers that it has met.
func (d *deserializers) suggest(s *session.Session) {
	if name := d.keyGuess.Guess(); name != "" {
		s.Note("--where: the keys look like binary numbers: try --key-format " + name)
	}
	if name := d.valueGuess.Guess(); name != "" {
		s.Note("--where: the values look like binary numbers: try --value-format " + name)
	}
}
