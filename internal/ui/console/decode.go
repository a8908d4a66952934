package console

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"html/template"
	"io"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/records/serde"
	"github.com/chronik-go/chronik/internal/schema"
)

// Keys and values with a schema are shown as JSON. The schema is embedded in the value, referenced in the
// cluster's registry, or supplied by the user. A user-supplied schema is carried in page URLs, so it works
// on every node and can be shared in a link.

// maxPacked limits the size of a schema in a URL, because request headers are limited to 16 KB.
const maxPacked = 10 << 10

// given is a user-supplied schema: its text, or its name in the registry. Message is the Protobuf message
// type, which may be empty.
type given struct{ Text, Message string }

// pack compresses and encodes a schema for use in a URL.
func (g given) pack() (string, error) {
	if strings.TrimSpace(g.Text) == "" {
		return "", nil
	}
	var b bytes.Buffer
	z, _ := flate.NewWriter(&b, flate.BestCompression) // the level is valid
	_, _ = io.WriteString(z, strings.TrimSpace(g.Message)+"\n"+strings.TrimSpace(g.Text))
	_ = z.Close()
	out := base64.RawURLEncoding.EncodeToString(b.Bytes())
	if len(out) > maxPacked {
		return "", badRequest("the schema is too long: %s compressed, and %s fit into a URL. Leave out comments, and "+
			"the types that these records don't use", client.Size(int64(len(out))), client.Size(maxPacked))
	}
	return out, nil
}

// unpack is the reverse of pack.
func unpack(s string) (given, error) {
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err == nil {
		b, err = io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(b)), schema.MaxText))
	}
	message, text, ok := strings.Cut(string(b), "\n")
	if err != nil || !ok {
		return given{}, badRequest("the schema in this page's URL is malformed")
	}
	return given{Text: text, Message: message}, nil
}

// named reports whether the text names a schema in the registry. A name is a single word, which a schema
// definition never is.
func (g given) named() bool { return !strings.ContainsAny(g.Text, " \t\n{[\"") }

// decoder shows the keys and values of a topic as text, and collects why it could not. It is safe for concurrent use.
type decoder struct {
	display
	r        *request
	ctx      context.Context
	Given    given
	codec    records.Codec
	raw      bool // only chosen encodings apply, as API clients expect
	guessers map[records.Part]*serde.Guesser

	mu      sync.Mutex
	locked  map[records.Part]bool // the parts that have named a schema which the user may not read
	unknown string                // the first schema id in a value that the registry lacks
	failed  int                   // values that do not fit their schema
	why     error                 // the error of the first such value
	misfit  records.Part          // has not fitted its format in some record
}

// errSchemasDenied is the result of each lookup for a user who may not read the registry.
var errSchemasDenied = topicError{"read", client.SchemasTopic, kerr.TopicAuthorizationFailed}

// decoder returns the decoder for a request, whose schema parameter holds a user-supplied schema.
func (r *request) decoder(ctx context.Context) (d *decoder, err error) {
	d = &decoder{r: r, ctx: ctx, raw: wantsJSON(r.Request), locked: map[records.Part]bool{}}
	d.guessers = map[records.Part]*serde.Guesser{records.Key: {}, records.Value: {}}
	if d.display, err = displayOf(r); err != nil {
		return nil, err
	}

	d.codec.Lookup = r.schemaLookup()
	if d.Schema != "" {
		if d.Given, err = unpack(d.Schema); err != nil {
			return nil, err
		}
		d.codec.Value, err = r.encodingOf(ctx, d.Given)
	}
	d.codec.Key.Format = d.KeyFormat
	d.codec.Value.Format = d.ValueFormat
	return d, err
}

// encodingOf returns a user-supplied schema, with its id if it is from the registry.
func (r *request) encodingOf(ctx context.Context, g given) (e records.Encoding, err error) {
	if g.named() {
		err = r.who.registered(func(registry *client.Registry) (err error) {
			if err := r.UpdateRegistry(ctx, registry); err != nil {
				return topicError{"read", client.SchemasTopic, err}
			}
			v := registry.Named(g.Text)
			if v == nil {
				return notFound("no schema registry of this cluster has %q: paste the text of the schema instead",
					visible(g.Text))
			}
			e.ID.ID = v.ID
			e.Schema, err = registry.Parse(v)
			return err
		})
	} else {
		e.Schema, err = r.console.given.Parse(schema.Guess(g.Text), g.Text)
	}

	if err == nil {
		e.Schema, err = e.Schema.For(g.Message)
		err = records.Invalid(err)
	}
	if errors.Is(err, records.ErrInvalidSchema) {
		err = badRequest("the schema can't be read: %w", err)
	}
	return e, err
}

// schemaLookup returns a Lookup that reads the registry once, which also checks that the user may still read it.
func (r *request) schemaLookup() func(context.Context, records.SchemaID) (*schema.Schema, error) {
	var updated, denied bool
	return func(ctx context.Context, id records.SchemaID) (found *schema.Schema, err error) {
		err = r.who.registered(func(g *client.Registry) (err error) {
			if !updated {
				updated = true
				denied = refused(r.UpdateRegistry(ctx, g))
			}
			if denied {
				*g = client.Registry{}
				return errSchemasDenied
			}
			found, err = g.Parse(g.Find(id))
			return err
		})
		return found, err
	}
}

// record replaces the key and the value of a record by their text, if they have a chosen format or a schema.
func (d *decoder) record(r *kgo.Record) {
	if d.ctx.Err() != nil {
		return
	}
	for _, part := range records.Parts {
		data := part.Of(&r.Key, &r.Value)
		if !d.raw || !d.codec.Chosen(part).IsPlain() {
			text, err := d.text(r, part, *data)
			*data = text
			d.report(part, err)
		}
		d.guessers[part].Observe(*data)
	}
}

// text is Codec.Decode, but also opens a value that is an Avro container file.
func (d *decoder) text(r *kgo.Record, part records.Part, data []byte) ([]byte, error) {
	if part == records.Value && !d.ValueFormat.Chosen() {
		if text, contained, err := schema.Contained(data); err != nil {
			return data, err
		} else if contained && text != nil {
			return text, nil
		}
	}
	return d.codec.Decode(d.ctx, part, r.Topic, data, r.Headers)
}

// report notes an error of decoding for remark and missingPermission.
func (d *decoder) report(part records.Part, err error) {
	if err == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	unknown, isUnknown := errors.AsType[*records.UnknownSchemaError](err)
	switch {
	case errors.Is(err, errSchemasDenied):
		d.locked[part] = true
	case errors.Is(err, records.ErrMisfit):
		d.misfit = part
	case part == records.Key: // Keys are often binary numbers, which look like the schema wire format.
	case !isUnknown:
		d.failed++
		d.why = cmp.Or(d.why, err)
	case d.unknown == "":
		d.unknown = unknown.ID.String()
	}
}

// remark explains why some values were not decoded, or returns "".
func (d *decoder) remark() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.failed > 0:
		return fmt.Sprintf("%s not fit the schema: %v", times(d.failed, "value does", "values do"), d.why)
	case d.misfit != "":
		return fmt.Sprintf("Some %ss do not fit the format %s, and are shown as they are.",
			d.misfit, d.codec.Chosen(d.misfit).Format)
	case d.unknown != "":
		return fmt.Sprintf("Some values may name schema %s of a registry, which is not in this cluster. Decode takes its text.", d.unknown)
	}
	return ""
}

// missingPermission names the permission for lack of which keys or values were not decoded, or returns nil.
func (d *decoder) missingPermission() *problem {
	d.mu.Lock()
	defer d.mu.Unlock()

	var parts []string
	for _, part := range records.Parts {
		if d.locked[part] {
			parts = append(parts, string(part)+"s")
		}
	}
	if len(parts) == 0 {
		return nil
	}

	p := d.r.refusal(errSchemasDenied)
	p.Error = fmt.Sprintf("Some %s seem to have a registered schema, and were not decoded. %s", strings.Join(parts, " and "), p.Error)
	return &p
}

// guess is a format that the keys or values of a page seem to have, with the URL that chooses it.
type guess struct {
	Part   records.Part
	Format string
	To     template.URL
}

func (d *decoder) guesses(p recordsPage) (all []guess) {
	for _, part := range records.Parts {
		decoded := p
		format := part.Of(&decoded.KeyFormat, &decoded.ValueFormat)
		if name := d.guessers[part].Guess(); name != "" && format.Set(name) == nil {
			all = append(all, guess{part, name, decoded.First()})
		}
	}
	return all
}

// decode handles the form in which a user supplies formats or a schema. It redirects to the records, with them in the URL.
func decode(r *request) (string, error) {
	d, err := displayOf(r)
	if err != nil {
		return "", err
	}
	d.Schema, err = given{r.PostFormValue("text"), r.PostFormValue("message")}.pack()
	if d.Schema != "" && d.ValueFormat.Chosen() {
		return "", badRequest("values have either a format or a schema: remove one of them")
	}
	return string(d.Link("/topic", "name", r.FormValue("name"), "find", r.FormValue("find"), "partition",
		r.FormValue("partition"), "order", r.FormValue("order"), "from", r.FormValue("from"))), err
}
