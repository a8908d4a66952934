package recordcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/records/importer"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/resolver"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// schemaSource finds schemas at --registry, or without it in the cluster's topic of schemas.
type schemaSource struct {
	client session.RegistryClient
	topic  client.Registry
}

func (f *schemaSource) flag(cmd *cobra.Command, o *session.Options) {
	f.client.Options = o
	f.client.AddFlag(cmd.Flags(), "to read the topic "+client.SchemasTopic)
}

// find returns the version that atAPI or inTopic chooses, with its schema.
// Both are nil if there is none.
func (f *schemaSource) find(ctx context.Context, s *session.Session, atAPI func(context.Context) (*catalog.Version, error),
	inTopic func() *catalog.Version) (*catalog.Version, *schema.Schema, error) {
	ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout)
	defer cancel()
	if f.client.URLs == "" {
		if inTopic() == nil {
			if err := s.UpdateRegistry(ctx, &f.topic); err != nil {
				err = client.Needing(err, client.OnTopic(auth.Read, client.SchemasTopic))
				return nil, nil, fmt.Errorf("reading %s (with --registry the schema registry is asked instead): %w", client.SchemasTopic, err)
			}
		}
		v := inTopic()
		parsed, err := f.topic.Parse(v)
		return v, parsed, err
	}
	v, err := atAPI(ctx)
	if v == nil || err != nil {
		return nil, nil, err
	}
	imports, invalid, err := f.api().Imports(ctx, v)
	if err := cmp.Or(err, invalid); err != nil {
		return nil, nil, err
	}
	parsed, err := schema.ParseAs(v.Type(), v.Text, imports...)
	return v, parsed, err
}

// api returns the resolver for --registry.
func (f *schemaSource) api() resolver.Resolver {
	return resolver.Resolver{Get: f.client.Get}
}

// byID is like client.Registry.Find, but uses the registry's REST API.
func (f *schemaSource) byID(ctx context.Context, id client.SchemaID) (*catalog.Version, error) {
	if id.GUID != "" {
		return f.api().FindGUID(ctx, id.GUID)
	}
	return f.api().FindID(ctx, int64(uint32(id.ID)), id.Subject) // A record's id is unsigned.
}

// onScreen reports whether output goes to a device such as a terminal, and not to a pipe or a file,
// where scripts expect the bytes of records.
func onScreen(out io.Writer) bool {
	f, ok := printable.Raw(out).(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

const (
	// maxKnown is how many ids a consumer remembers.
	maxKnown = 1000
	// freeMisses is how many unknown schema ids are tolerated for keys or for values before lookups pause.
	// Binary numbers can look like the schema wire format, each with a different id.
	freeMisses = 20
)

// decoding is the part of consume that shows keys and values as JSON.
type decoding struct {
	schemaSource
	on bool
	// required makes a schema that can't be read an error. Otherwise its records stay as they are.
	required bool
	known    map[client.SchemaID]*schema.Schema // nil for an id that the registry lacks
	misses   map[string]int                     // by subject
	paused   map[string]time.Time               // by subject, until when no id is looked up
}

func (d *decoding) flags(cmd *cobra.Command, o *session.Options) {
	d.known = map[client.SchemaID]*schema.Schema{}
	d.misses = map[string]int{}
	d.paused = map[string]time.Time{}
	cmd.Flags().BoolVar(&d.on, "decode", false,
		"decode keys and values to JSON with their registered schema; default: true on a terminal or with "+
			"--registry, unless --format or -o json is given")
	d.flag(cmd, o)
}

// decode replaces the parts of a record that have a schema by their JSON. Others stay as they are.
func (d *decoding) decode(ctx context.Context, s *session.Session, r *kgo.Record) error {
	for _, part := range []client.Part{client.KeyPart, client.ValuePart} {
		id, framed, ok := part.Framed(r)
		if !ok {
			continue
		}

		of, err := d.schema(ctx, s, id)
		if err != nil {
			return fmt.Errorf("%s-%d@%d: the schema of the %s can't be read: %w\n"+
				"To go on without schemas, add --decode=false", r.Topic, r.Partition, r.Offset, part, err)
		}
		if of == nil {
			continue
		}

		if text, err := of.Decode(framed); err != nil {
			s.Note(fmt.Sprintf("%ss that can't be decoded with the schema %v are printed as they are", part, id))
		} else {
			*part.Of(r) = text
		}
	}
	return nil
}

// schema returns nil for an id that has no usable schema. It fails only if d.required is set.
func (d *decoding) schema(ctx context.Context, s *session.Session, id client.SchemaID) (*schema.Schema, error) {
	of, known := d.known[id]
	if known || time.Now().Before(d.paused[id.Subject]) {
		return of, nil
	}
	atAPI := func(ctx context.Context) (*catalog.Version, error) { return d.byID(ctx, id) }
	v, of, err := d.find(ctx, s, atAPI, func() *catalog.Version { return d.topic.Find(id) })
	if err != nil && d.required {
		return nil, err
	}
	if err != nil && d.misses[id.Subject] < freeMisses {
		s.Note(fmt.Sprintf("records are printed as they are while their schema can't be read: %v", s.WithLack(ctx, err)))
	}
	if of == nil {
		d.misses[id.Subject]++
	}
	if unreached := v == nil && err != nil; unreached || of == nil && d.misses[id.Subject] > freeMisses {
		d.paused[id.Subject] = time.Now().Add(s.ResponseTimeout)
		return nil, nil
	}
	if len(d.known) >= maxKnown {
		clear(d.known)
	}
	d.known[id] = of
	return of, nil
}

// encoder is the part of produce that serializes JSON input with the latest schema of a subject.
type encoder struct {
	schemaSource
	key, value encodedPart
}

type encodedPart struct {
	part             client.Part
	subject, message string
	version          *catalog.Version
	schema           *schema.Schema
}

func (e *encoder) flags(cmd *cobra.Command, o *session.Options) {
	e.key.part = client.KeyPart
	e.value.part = client.ValuePart
	f := cmd.Flags()
	f.StringVar(&e.value.subject, "subject", "", "serialize JSON values with the latest schema of this subject, such as TOPIC-value")
	f.StringVar(&e.key.subject, "key-subject", "", "the same for keys")
	f.StringVar(&e.value.message, "message", "",
		"with --subject, the Protobuf message type of the values; default: the first in the schema")
	f.StringVar(&e.key.message, "key-message", "", "the same for keys")
	e.flag(cmd, o)
}

// load finds the schemas.
func (e *encoder) load(cmd *cobra.Command) error {
	for _, p := range []*encodedPart{&e.key, &e.value} {
		if p.subject == "" && p.message != "" {
			return errors.New("--message needs --subject, and --key-message needs --key-subject")
		} else if p.subject == "" {
			continue
		}
		s, ctx, done, err := e.client.Open(cmd, false)
		if err != nil {
			return err
		}
		atAPI := func(ctx context.Context) (*catalog.Version, error) {
			return e.api().Latest(ctx, p.subject)
		}
		p.version, p.schema, err = e.find(ctx, s, atAPI, func() *catalog.Version { return e.topic.Latest(catalog.Qualify("", p.subject)) })
		done()
		if err != nil {
			return err
		} else if p.version == nil {
			return errNoSubject(p.subject)
		}
		p.schema, err = p.schema.For(p.message)
		if err != nil {
			return err
		}
	}
	return nil
}

// encode serializes a record's key and value, each only if it has a subject and is not null. fromTable means that the
// value is a CSV row, and the key is one of its cells.
func (e *encoder) encode(r *kgo.Record, fromTable bool) (err error) {
	for _, p := range []*encodedPart{&e.key, &e.value} {
		b := p.part.Of(r)
		if p.schema == nil || *b == nil {
			continue
		}
		if err := importer.CheckUnicode(*b); err != nil {
			return fmt.Errorf("the %s: %w", p.part, err)
		}

		encode := p.schema.Encode
		if fromTable && p.part == client.KeyPart {
			encode = p.schema.EncodeCell
		} else if fromTable {
			encode = p.schema.EncodeRow
		}
		*b, err = encode(uint32(p.version.ID), *b)
		if err != nil {
			return fmt.Errorf("the %s does not match version %d of %s: %w", p.part, p.version.Version, p.subject, err)
		}
	}
	return nil
}
