package columns

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/table/columns/typed"
)

// These table properties hold the Settings, so that all writers of a table agree on them.
const (
	PortableProperty     = "chronik.portable"
	KeyFormatProperty    = "chronik.key-format"
	ValueFormatProperty  = "chronik.value-format"
	ValueSubjectProperty = "chronik.value-subject"
)

// Encoding says how keys or values were serialized. Users know it as their format.
type Encoding string

const (
	auto       Encoding = "auto"     // Each record's bytes decide.
	registered Encoding = "registry" // Records name their schemas, which may be of any subject.
	ownSubject Encoding = "subject"  // Records name their schemas, which must be of the topic's subject.
	plainJSON  Encoding = "json"     // JSON has the fields of a subject's latest schema.
	plainText  Encoding = "string"
	plainBytes Encoding = "bytes"
)

// numbers has the encodings of Kafka's serializers for numbers.
var numbers = map[Encoding]*typed.Format{
	"short":  typed.Number(typed.Int, 2),
	"int":    typed.Number(typed.Int, 4),
	"long":   typed.Number(typed.Long, 8),
	"float":  typed.Number(typed.Float, 4),
	"double": typed.Number(typed.Double, 8),
}

// Encodings lists the values of Encoding for people.
const Encodings = "auto, registry, subject, json, string, bytes, short, int, long, float, double"

// Settings are the user's choices for a table. The zero value has the defaults.
type Settings struct {
	// Portable gives new columns lower-case names, and only types that Spark reads.
	Portable   bool
	Key, Value Encoding
	// ValueSubject has the values' schemas. The default is TOPIC-value.
	ValueSubject string
}

// Rejects reports whether a schema may leave a topic's records undecoded, because the subject does not have it.
func (s Settings) Rejects(found Registered, topic, subject string) bool {
	needsOwnSubject := s.Key == ownSubject || s.Value == ownSubject
	return needsOwnSubject && found.Schema != nil && !found.belongsTo(topic, subject)
}

// ParseSettings reads a table's properties.
func ParseSettings(properties map[string]string) (Settings, error) {
	portable, err := strconv.ParseBool(cmp.Or(properties[PortableProperty], "false"))
	if err != nil {
		return Settings{}, fmt.Errorf("%s is %q: set it to true or false", PortableProperty, properties[PortableProperty])
	}

	for _, name := range []string{KeyFormatProperty, ValueFormatProperty} {
		value := properties[name]
		if value != "" && !slices.Contains(strings.Split(Encodings, ", "), value) {
			return Settings{}, fmt.Errorf("%s is %q: give one of %s", name, value, Encodings)
		}
	}

	s := Settings{
		Portable:     portable,
		Key:          Encoding(properties[KeyFormatProperty]),
		Value:        Encoding(properties[ValueFormatProperty]),
		ValueSubject: properties[ValueSubjectProperty],
	}
	if s.ValueSubject != "" {
		s.Value = cmp.Or(s.Value, plainJSON)
	}
	if s.Key == plainJSON {
		s.Key = plainText // The column _key has JSON as text anyway.
	}
	return s, nil
}
