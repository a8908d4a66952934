package catalog

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/schema"
)

// Version is a schema registered under a subject. The _schemas topic and the REST API share its JSON form.
// A Version that belongs to a Catalog is immutable.
type Version struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	ID      int32  `json:"id"`
	GUID    string `json:"guid,omitempty"`
	// SchemaType is empty for Avro.
	SchemaType schema.Type     `json:"schemaType,omitempty"`
	References []Reference     `json:"references,omitempty"`
	Metadata   json.RawMessage `json:"metadata,omitempty"`
	RuleSet    json.RawMessage `json:"ruleSet,omitempty"`
	Text       string          `json:"schema"`
	// Deleted says that the version is soft-deleted: only its id and references still find it.
	Deleted bool `json:"deleted,omitempty"`
}

// Reference identifies a schema version that another schema imports. Name is the name used in the importing
// schema's text.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// Type returns the language of the text.
func (v *Version) Type() schema.Type { return cmp.Or(v.SchemaType, schema.Avro) }

// Normalize gives a canonical form to the fields that can be written in several ways.
func (v *Version) Normalize() {
	if v.SchemaType == schema.Avro {
		v.SchemaType = ""
	}
	v.Metadata, v.RuleSet = sorted(v.Metadata), sorted(v.RuleSet)
}

// sorted sorts a JSON object's keys and drops its null fields. It returns nil if the input is not an object.
func sorted(object json.RawMessage) json.RawMessage {
	var fields map[string]any
	if object == nil || json.Unmarshal(object, &fields) != nil || fields == nil {
		return nil
	}
	for name, value := range fields {
		if value == nil {
			delete(fields, name)
		}
	}
	return Marshal(fields)
}

// Marshal returns the JSON of a value whose encoding can't fail, without HTML escaping.
func Marshal(v any) []byte {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)
	return bytes.TrimSpace(out.Bytes())
}

// Same reports whether two normalized versions have the same schema, and so may have the same id.
func (v *Version) Same(o *Version) bool {
	return v.Text == o.Text && v.SchemaType == o.SchemaType && slices.Equal(v.References, o.References) &&
		bytes.Equal(v.Metadata, o.Metadata) && bytes.Equal(v.RuleSet, o.RuleSet)
}

// Checksum returns the MD5 of text, references, metadata and rules in the form of a GUID.
func (v *Version) Checksum() string {
	b := []byte(v.Text)
	for _, r := range v.References {
		b = binary.BigEndian.AppendUint32(append(b, r.Name+r.Subject...), uint32(r.Version))
	}
	return uuid.UUID(md5.Sum(append(append(b, v.Metadata...), v.RuleSet...))).String()
}

// typedChecksum also tells apart schemas of different types with one text.
func (v *Version) typedChecksum() string { return v.Checksum() + string(v.SchemaType) }

// Property returns a property of the metadata, empty if there is none.
func (v *Version) Property(name string) string {
	var m struct{ Properties map[string]string }
	_ = json.Unmarshal(v.Metadata, &m) // Malformed metadata has no properties.
	return m.Properties[name]
}

// Split divides a subject into its context and the rest: ":.c:s" into ":.c:" and "s". The default
// context is empty.
func Split(subject string) (context, name string) {
	rest, qualified := strings.CutPrefix(subject, ":.")
	if !qualified {
		return "", subject
	}
	if context, name, _ = strings.Cut(rest, ":"); context == "" {
		return "", name
	}
	return ":." + context + ":", name
}

// ContextOf returns the context of a subject.
func ContextOf(subject string) string {
	context, _ := Split(subject)
	return context
}

// Qualify returns the subject that a name means in a context. A context prefix in the name takes precedence.
func Qualify(context, name string) string {
	if strings.HasPrefix(name, ":.") {
		context, name = Split(name)
	}
	return context + name
}

// Target returns the subject that one of the version's references names.
func (v *Version) Target(r Reference) string { return Qualify(ContextOf(v.Subject), r.Subject) }
