package connect

import (
	"bytes"
	"encoding/json"

	"github.com/chronik-go/chronik/internal/schema"
)

// Envelope splits what JsonConverter writes by default: an object with only the members "schema" and "payload". It
// validates neither of them, but the object around them must be exact, because a caller may store the payload in place
// of the record. likely is nil or the schema of an earlier call. If the envelope has that schema, it is not scanned.
func Envelope(b, likely []byte) (schemaText, payload []byte, ok bool) {
	for _, mark := range []byte("{,") {
		b, ok = cutMark(b, mark)
		if !ok {
			return nil, nil, false
		}

		var name []byte
		name, b = cutField(b)
		b, ok = cutMark(b, ':')
		switch {
		case ok && string(name) == `"payload"`:
			payload, b = cutField(b)
		case !ok || string(name) != `"schema"`:
			return nil, nil, false
		case len(likely) > 0 && bytes.HasPrefix(b, likely):
			schemaText = likely
			b = b[len(likely):]
		default:
			schemaText, b = cutField(b)
		}
	}

	b, ok = cutMark(b, '}')
	plausible := len(schemaText) > 0 && len(schemaText) <= schema.MaxText && schemaText[0] == '{'
	return schemaText, payload, ok && len(b) == 0 && plausible && len(payload) > 0
}

// cutMark removes a punctuation mark and the spaces around it from the start of b. ok is false if the mark is missing.
func cutMark(b []byte, mark byte) (rest []byte, ok bool) {
	b = skipSpace(b)
	if len(b) == 0 || b[0] != mark {
		return b, false
	}
	return skipSpace(b[1:]), true
}

func skipSpace(b []byte) []byte {
	for len(b) > 0 && isSpace(b[0]) {
		b = b[1:]
	}
	return b
}

// cutField splits b before the next separator. Unlike Length, it counts stray bytes after a value as a part of that
// value, so that the caller finds them when it validates the value.
func cutField(b []byte) (field, rest []byte) {
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"', '{', '[':
			i = closing(b, i)
		case '}', ']', ',', ':', ' ', '\n', '\t', '\r':
			return b[:i], b[i:]
		}
	}
	return b, nil
}

// LenientEnvelope is Envelope for a caller that only displays or searches the record. It also accepts an envelope that
// is cut short or malformed, or whose schema is no object. Both results are nil if b is no envelope.
func LenientEnvelope(b []byte) (schemaText, payload []byte) {
	b = Trim(b)
	if len(b) == 0 || b[0] != '{' {
		return nil, nil
	}

	for name, value := range Container(b).Parts {
		switch {
		case isName(name, "schema"):
			schemaText = value
		case isName(name, "payload"):
			payload = value
		default:
			return nil, nil
		}
	}

	if schemaText == nil || payload == nil {
		return nil, nil
	}
	return schemaText, payload
}

// isName reports whether the quoted name of a member, which may have escapes, is the wanted one.
func isName(quoted []byte, wanted string) bool {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return len(quoted) > 1 && string(quoted[1:len(quoted)-1]) == wanted
	}

	var name string
	return json.Unmarshal(quoted, &name) == nil && name == wanted
}
