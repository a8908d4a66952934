package console

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/base64"
	"fmt"
	"html/template"
	"io"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records/serde"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// Keys and values with a schema are shown as JSON. The schema is embedded in the value, referenced in the
// cluster's registry, or supplied by the user. A user-supplied schema is carried in page URLs, so it works
// on every node and can be shared in a link.

const (
	// maxPacked limits the size of a schema in a URL, because request headers are limited to 16 KB.
	maxPacked = 10 << 10
	// maxGiven is the capacity of the givenSchemas cache.
	maxGiven = 64
)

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

// givenSchemas caches the parsed schemas of recent URLs.
type givenSchemas struct {
	mu sync.Mutex
	by map[string]*schema.Schema
}

func (c *givenSchemas) parse(packed string, g given) (*schema.Schema, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.by[packed]; s != nil {
		return s, nil
	}
	s, err := schema.Parse(g.Text, g.Message)
	if err != nil {
		return nil, badRequest("the schema can't be read: %w", err)
	}
	if c.by == nil || len(c.by) >= maxGiven {
		c.by = map[string]*schema.Schema{}
	}
	c.by[packed] = s
	return s, nil
}

// decoder shows the values of a topic as JSON, as far as it finds their schemas. It is safe for
// concurrent use.
type decoder struct {
	display
	r        *request
	ctx      context.Context
	Given    given
	only     *schema.Schema // supplied by the user; nil if the values identify their schema
	off      bool           // values are not decoded by schemas
	guessers map[client.Part]*serde.Guesser

	mu      sync.Mutex
	updated bool                 // the registry was read for this request
	denied  bool                 // the user may not read the registry
	locked  map[client.Part]bool // the parts that have named a schema in that case
	found   map[client.SchemaID]*catalog.Version
	unknown string      // the first schema id in a value that the registry lacks
	failed  int         // values that do not fit their schema
	why     error       // the error of the first such value
	misfit  client.Part // has not fitted its format in some record
}

// decoder returns the decoder for a request, whose schema parameter holds a user-supplied schema. API
// clients that supply none get raw values.
func (r *request) decoder(ctx context.Context) (*decoder, error) {
	d := &decoder{r: r, ctx: ctx, found: map[client.SchemaID]*catalog.Version{}, locked: map[client.Part]bool{}}
	d.guessers = map[client.Part]*serde.Guesser{client.KeyPart: {}, client.ValuePart: {}}
	var err error
	if d.display, err = displayOf(r); err != nil {
		return nil, err
	}
	packed := d.Schema
	if d.off = packed == "" && wantsJSON(r.Request); packed == "" {
		return d, nil
	}
	if d.Given, err = unpack(packed); err != nil {
		return nil, err
	}
	if !d.Given.named() {
		d.only, err = r.console.given.parse(packed, d.Given)
		return d, err
	}
	err = r.who.registered(func(g *client.Registry) error {
		if err := r.UpdateRegistry(ctx, g); err != nil {
			return topicError{"read", client.SchemasTopic, err}
		}
		if d.only, err = g.Parse(g.Named(d.Given.Text)); d.only != nil {
			d.only, err = d.only.For(d.Given.Message)
		}
		return err
	})
	if err == nil && d.only == nil {
		err = notFound("no schema registry of this cluster has %q: paste the text of the schema instead", visible(d.Given.Text))
	}
	return d, err
}

// record replaces the key and the value of a record by their text, if they have a chosen format or a schema. A key that
// does not match its schema is not an error, because binary numbers look like the schema wire format.
func (d *decoder) record(r *kgo.Record) {
	if d.ctx.Err() != nil {
		return
	}
	if d.KeyFormat.Chosen() {
		d.byFormat(r, client.KeyPart)
	} else if !wantsJSON(d.r.Request) {
		if key, err := d.part(r, client.KeyPart, nil); key != nil && err == nil {
			r.Key = key
		}
	}
	if d.ValueFormat.Chosen() {
		d.byFormat(r, client.ValuePart)
	} else if !d.off {
		d.valueBySchema(r)
	}
	d.guessers[client.KeyPart].Observe(r.Key)
	d.guessers[client.ValuePart].Observe(r.Value)
}

func (d *decoder) byFormat(r *kgo.Record, part client.Part) {
	text, ok := d.format(part).Decode(*part.Of(r))
	*part.Of(r) = text
	if !ok {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.misfit = part
	}
}

func (d *decoder) valueBySchema(r *kgo.Record) {
	value, contained, err := schema.Contained(r.Value)
	if !contained {
		value, err = d.part(r, client.ValuePart, d.only)
	}
	if err != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.failed++; d.why == nil {
			d.why = err
		}
	} else if value != nil {
		r.Value = value
	}
}

// part decodes a record's key or value. If no schema is passed, it looks up the schema id in the record. It
// returns nil if it finds no schema.
func (d *decoder) part(r *kgo.Record, part client.Part, of *schema.Schema) (_ []byte, err error) {
	id, b, framed := part.Framed(r)
	if of == nil && framed {
		of, err = d.byID(id, part)
	}
	if of == nil || len(b) == 0 {
		return nil, err
	}
	return of.Decode(b)
}

// byID returns the schema of the registry with an id, nil if there is none. The registry is read
// once for a page, which also checks that the user may still read it.
func (d *decoder) byID(id client.SchemaID, part client.Part) (of *schema.Schema, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	err = d.r.who.registered(func(g *client.Registry) error {
		if !d.updated {
			d.updated = true
			d.denied = refused(d.r.UpdateRegistry(d.ctx, g))
			if d.denied { // values are shown as they are
				*g = client.Registry{}
			}
		}
		v := d.found[id]
		if v == nil {
			v = g.Find(id)
		}
		switch {
		case v != nil:
			d.found[id] = v
		case id.String() == "0": // No schema has this id, but small binary numbers seem to name it.
		case d.denied:
			d.locked[part] = true
		case part == client.ValuePart && d.unknown == "":
			d.unknown = id.String()
		}
		of, err = g.Parse(v)
		return err
	})
	return of, err
}

// remark explains why some values were not decoded, or returns "".
func (d *decoder) remark() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.failed > 0:
		return fmt.Sprintf("%s not fit the schema: %v", times(d.failed, "value does", "values do"), d.why)
	case d.misfit != "":
		return fmt.Sprintf("Some %ss do not fit the format %s, and are shown as they are.", d.misfit, d.format(d.misfit))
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
	for _, part := range []client.Part{client.KeyPart, client.ValuePart} {
		if d.locked[part] {
			parts = append(parts, string(part)+"s")
		}
	}
	if len(parts) == 0 {
		return nil
	}

	p := d.r.refusal(topicError{"read", client.SchemasTopic, kerr.TopicAuthorizationFailed})
	p.Error = fmt.Sprintf("Some %s seem to have a registered schema, and were not decoded. %s", strings.Join(parts, " and "), p.Error)
	return &p
}

// guess is a format that the keys or values of a page seem to have, with the URL that chooses it.
type guess struct {
	Part   client.Part
	Format string
	To     template.URL
}

func (d *decoder) guesses(p recordsPage) (all []guess) {
	for _, part := range []client.Part{client.KeyPart, client.ValuePart} {
		decoded := p
		if name := d.guessers[part].Guess(); name != "" && decoded.format(part).Set(name) == nil {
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
