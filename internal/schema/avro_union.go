package schema

import (
	"encoding/binary"
	"slices"
)

// A union's value is shown as the plain JSON of its branch. If that JSON does not identify the branch, it is wrapped in
// an object with the branch's name, as in the specification's JSON encoding: {"shop.Paid": {"order": 7}}.

// shapes returns the kinds of JSON that the values of a type may have. All numbers count as one kind.
func (t *avroType) shapes() kinds {
	switch t.kind {
	case "null":
		return nulls
	case "boolean":
		return booleans
	case "array":
		return arrays
	case "record", "map":
		return objects
	case "string", "enum":
		return stringKind
	}
	return integers | stringKind // Times and NaN are texts, and the bytes of a decimal are a number.
}

// overlap reports whether a value may fit several of some branches.
func overlap(branches []*avroType) bool {
	var seen kinds
	for _, branch := range branches {
		if seen&branch.shapes() != 0 {
			return true
		}
		seen |= branch.shapes()
	}
	return false
}

// appendUnion is append for a value of branch number i.
func (in *avroInput) appendUnion(b []byte, union *avroType, i int64, depth int) []byte {
	start, branch := len(b), union.branches[i]
	b = in.append(b, branch, depth)
	if in.err != nil || !union.overlaps || branch.kind == "null" || !in.ambiguous(b[start:], union, i) {
		return b
	}
	name := appendName([]byte{'{'}, 0, branch.label())
	return append(slices.Insert(b, start, name...), '}')
}

// ambiguous reports whether the JSON of a value of branch number i would be encoded as another branch, or could be
// taken for another record. Once the work budget for the whole value is used up, it always returns true.
func (in *avroInput) ambiguous(json []byte, union *avroType, i int64) bool {
	if in.trial.steps += len(json); in.trial.steps > maxParts {
		return true
	}
	v, err := parseTree(string(json))
	if err != nil {
		return true
	}
	encoded, err := in.trial.union(nil, union, v, 0)
	if chosen, _ := binary.Varint(encoded); err != nil || chosen != i || namedBranch(union, v) >= 0 {
		return true
	}
	return slices.ContainsFunc(union.branches[i+1:], func(later *avroType) bool {
		_, err := in.trial.append(nil, later, v, 0)
		return err == nil && later.kind == "record"
	})
}

// namedBranch returns the number of the branch that is the only key of a value, or -1.
func namedBranch(union *avroType, v *tree) int {
	if len(v.keys) != 1 {
		return -1
	}
	return slices.IndexFunc(union.branches, func(branch *avroType) bool { return branch.label() == v.keys[0] })
}
