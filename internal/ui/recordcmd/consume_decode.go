package recordcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/records/serde"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// freeMisses is how many unknown schema ids are tolerated for keys or for values before lookups pause. Binary numbers
// can look like the schema wire format, each with a different id.
const freeMisses = 20

// decoding is the part of consume that shows keys and values as text.
type decoding struct {
	schemaSource
	codec records.Codec
	// on says that schemas apply to the output. Formats always do.
	on bool
	// required makes a schema that can't be read an error. Otherwise its records stay as they are.
	required bool
	misses   map[string]int       // by subject
	paused   map[string]time.Time // by subject, until when no id is looked up

	keyGuess, valueGuess serde.Guesser // observe the records that --where has searched
}

func (d *decoding) flags(cmd *cobra.Command, o *session.Options) {
	f := cmd.Flags()
	f.BoolVar(&d.on, "decode", false,
		"decode keys and values to JSON with their registered schema; default: true on a terminal or with "+
			"--registry, unless --format or -o json is given")
	d.flag(cmd, o)
	f.Var(&d.codec.Key.Format, "key-format",
		"decode keys that one of Kafka's standard serializers has written: "+serde.Help)
	f.Var(&d.codec.Value.Format, "value-format", "decode values, as --key-format does for keys")
}

// start prepares the lookups.
func (d *decoding) start(s *session.Session) {
	d.misses = map[string]int{}
	d.paused = map[string]time.Time{}
	d.codec.Lookup = func(ctx context.Context, id records.SchemaID) (*schema.Schema, error) {
		return d.lookUp(ctx, s, id)
	}
}

// decode replaces a record's key and value by their text, if they have a chosen format, or with bySchema a schema.
func (d *decoding) decode(ctx context.Context, s *session.Session, r *kgo.Record, bySchema bool) error {
	for _, part := range records.Parts {
		format := d.codec.Chosen(part).Format
		if !bySchema && !format.Chosen() {
			continue
		}

		data := part.Of(&r.Key, &r.Value)
		text, err := d.codec.Decode(ctx, part, r.Topic, *data, r.Headers)
		*data = text

		_, unknown := errors.AsType[*records.UnknownSchemaError](err)
		mismatch, mismatched := errors.AsType[*records.MismatchError](err)
		switch {
		case err == nil, unknown, errors.Is(err, records.ErrUnavailable):
		case mismatched:
			s.Note(fmt.Sprintf("%ss that can't be decoded with the schema %v are printed as they are",
				part, mismatch.ID))
		case errors.Is(err, records.ErrMisfit):
			s.Note(fmt.Sprintf("%ss that do not fit the format %s are printed as they are", part, format))
		case d.required:
			return fmt.Errorf("%s-%d@%d: the schema of the %s can't be read: %w\n"+
				"To go on without schemas, add --decode=false", r.Topic, r.Partition, r.Offset, part, err)
		}
	}
	return nil
}

// lookUp is the codec's Lookup. It returns records.ErrUnavailable while a subject's lookups pause.
func (d *decoding) lookUp(ctx context.Context, s *session.Session, id records.SchemaID) (*schema.Schema, error) {
	if time.Now().Before(d.paused[id.Subject]) {
		return nil, records.ErrUnavailable
	}

	found, err := d.find(ctx, s, id)
	if found.Schema != nil || err != nil && d.required {
		return found.Schema, err
	}
	if err != nil && d.misses[id.Subject] < freeMisses {
		s.Note(fmt.Sprintf("records are printed as they are while their schema can't be read: %v", s.WithLack(ctx, err)))
	}

	d.misses[id.Subject]++
	unreached := err != nil && !errors.Is(err, records.ErrInvalidSchema)
	if unreached || d.misses[id.Subject] > freeMisses {
		d.paused[id.Subject] = time.Now().Add(s.ResponseTimeout)
		return nil, records.ErrUnavailable
	}
	return nil, err
}

func (d *decoding) observe(rec *kgo.Record) {
	d.keyGuess.Observe(rec.Key)
	d.valueGuess.Observe(rec.Value)
}

// suggest names the flags with which --where can compare the binary numbers that it has met.
func (d *decoding) suggest(s *session.Session) {
	for _, part := range records.Parts {
		if name := part.Of(&d.keyGuess, &d.valueGuess).Guess(); name != "" {
			s.Note(fmt.Sprintf("--where: the %ss look like binary numbers: try --%[1]s-format %s", part, name))
		}
	}
}
