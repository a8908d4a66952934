package schema

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// keyStep is how many bytes of appendKey count as a step.
const keyStep = 16

// listing stands for an enum or a const among a rule's extensions. The validator itself would
// compare a value with each listed one, and count no steps.
type listing struct {
	of       *evaluator
	values   []any
	keys     []string          // the appendKey of each value, sorted
	checksum [sha256.Size]byte // the hash of all keys
	steps    int               // the cost of reading all values
}

// list replaces the const and the enum of a rule by listings, in this order.
func (s *evaluator) list(r *rule) {
	add := func(values ...any) {
		l := &listing{of: s, values: values}
		for _, v := range values {
			l.keys = append(l.keys, string(appendKey(nil, v)))
		}
		slices.Sort(l.keys)
		all := strings.Join(l.keys, ",")
		l.checksum, l.steps = sha256.Sum256([]byte(all)), len(all)/keyStep
		r.Extensions = append(r.Extensions, l)
	}
	if r.Const != nil && (r.Ref == nil || r.DraftVersion >= 2019) { // earlier drafts ignore what stands beside $ref
		add(*r.Const)
	}
	if r.Enum != nil {
		add(r.Enum.Values...)
	}
	r.Const, r.Enum = nil, nil
}

// listingOf returns the first listing of a rule, or nil.
func listingOf(r *rule) *listing {
	if len(r.Extensions) == 0 {
		return nil
	}
	return r.Extensions[0].(*listing)
}

// Validate implements jsonschema.SchemaExt.
func (l *listing) Validate(ctx *jsonschema.ValidatorContext, v any) {
	if l.of.steps > maxSteps {
		return
	}
	key := appendKey(nil, v)
	l.of.steps += len(key) / keyStep
	if _, ok := slices.BinarySearch(l.keys, string(key)); !ok {
		ctx.AddError(&kind.Enum{Got: v, Want: l.values})
	}
}

// appendKey appends a canonical form of a JSON value. Only equal values, such as 10 and 1.0e1, have the same form.
func appendKey(b []byte, value any) []byte {
	switch v := value.(type) {
	case string:
		return appendText(b, v)
	case json.Number:
		unsigned, negative := strings.CutPrefix(strings.ToLower(string(v)), "-")
		number, exponent, _ := strings.Cut(unsigned, "e")
		whole, fraction, _ := strings.Cut(number, ".")
		power, _ := strconv.Atoi(exponent) // 0 without an exponent
		digits := strings.TrimRight(whole+fraction, "0")
		if digits == "" {
			return append(b, '0')
		}
		if negative {
			b = append(b, '-')
		}
		return fmt.Appendf(b, "%se%d", strings.TrimLeft(digits, "0"), power+len(whole)-len(digits))
	case []any:
		b = append(b, '[')
		for i, item := range v {
			b = appendKey(appendComma(b, i), item)
		}
		return append(b, ']')
	case map[string]any:
		b = append(b, '{')
		for i, name := range slices.Sorted(maps.Keys(v)) {
			b = appendKey(appendName(b, i, name), v[name])
		}
		return append(b, '}')
	}
	return fmt.Append(b, value)
}
