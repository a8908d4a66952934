package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// OpKind is the kind of an incremental change, numbered as in IncrementalAlterConfigs (KIP-339).
type OpKind int8

// The kinds of incremental changes.
const (
	OpSet      OpKind = 0
	OpDelete   OpKind = 1
	OpAppend   OpKind = 2
	OpSubtract OpKind = 3
)

// Op is one incremental change.
type Op struct {
	Kind  OpKind
	Name  string
	Value *string // nil only for OpDelete
}

// MaxValueBytes is the length of the longest value that a response can carry: that of a string in Kafka's protocol.
const MaxValueBytes = 1<<15 - 1

// AlterTopic applies ops to the configs set on a topic and returns the result, which is valid, as a
// new map. Appending and subtracting start from the effective value, as in Kafka. The error matches
// ErrNullValue (a bad request), or ErrUnknownName or ErrInvalidValue (a bad config).
func AlterTopic(set map[string]string, ops []Op, l Layers) (map[string]string, error) {
	next, err := alter(Topics, set, ops, func(d *Def) string { return l.entry(d, set).Value })
	if err != nil {
		return nil, err
	}
	return next, ValidateTopic(next, l)
}

// KeepOnlyBroker returns the broker configs in set that have one of the names. It also keeps unknown configs, which the
// cluster or a later release may have set.
func KeepOnlyBroker(set map[string]string, names []string) map[string]string {
	kept := maps.Clone(set)
	maps.DeleteFunc(kept, func(name, _ string) bool {
		_, known := Brokers.Lookup(name)
		return known && !slices.Contains(names, name)
	})
	return kept
}

// AlterBroker applies ops to the configs set at run time on a broker or for all brokers, as
// AlterTopic does. base has the effective values of lists. The error may also match ErrReadOnly.
func AlterBroker(set map[string]string, ops []Op, base Layers) (map[string]string, error) {
	next, err := alter(Brokers, set, ops, func(d *Def) string {
		if d.Name == SASLMechanisms {
			return base.mechanisms()
		}
		return base.entry(d, nil).Value
	})
	if err != nil {
		return nil, err
	}
	for _, op := range ops {
		d, known := Brokers.Lookup(op.Name)
		if op.Kind == OpDelete && (!known || d.lenient()) {
			continue // Kafka's tools remove configs that they have not set
		}
		if err := d.fixed(op.Name, next[op.Name]); err != nil {
			return nil, err
		}
	}
	for _, op := range ops { // only the changed configs: another version may have stored the rest
		if value, ok := next[op.Name]; ok {
			if err := Brokers.Validate(op.Name, value); err != nil {
				return nil, err
			}
		}
	}
	if err := base.checkKeytab(set, next); err != nil {
		return nil, err
	}
	return next, nil
}

func alter(t *Table, set map[string]string, ops []Op, current func(*Def) string) (map[string]string, error) {
	next := maps.Clone(set)
	if next == nil {
		next = make(map[string]string, len(ops))
	}
	seen := make(map[string]bool, len(ops))
	for _, op := range ops {
		if seen[op.Name] {
			return nil, &Error{Name: op.Name, kind: ErrNullValue, Reason: "Error due to duplicate config keys"}
		}
		seen[op.Name] = true
	}
	for _, op := range ops {
		if op.Value == nil && op.Kind != OpDelete {
			return nil, &Error{Name: op.Name, kind: ErrNullValue, Reason: "Null value not supported for : " + bare(op.Name)}
		}
		if _, isSet := set[op.Name]; op.Kind == OpDelete && !isSet {
			continue // As in Kafka, the name need not exist.
		}
		d, err := t.Find(op.Name)
		if err != nil {
			return nil, err
		}
		switch op.Kind {
		case OpSet:
			next[op.Name] = *op.Value
		case OpDelete:
			delete(next, op.Name)
		case OpAppend, OpSubtract:
			if d.Type != List {
				return nil, notList(op)
			}
			now, ok := next[op.Name]
			if !ok {
				now = current(d)
			}
			next[op.Name] = mergeList(now, *op.Value, op.Kind == OpAppend)
			if op.Kind == OpAppend && len(next[op.Name]) > MaxValueBytes {
				reason := fmt.Sprintf("The value of %s would exceed the maximum value size of %d bytes.", op.Name, MaxValueBytes)
				return nil, &Error{Name: op.Name, kind: ErrInvalidValue, Reason: reason}
			}
		default:
			return nil, &Error{Name: op.Name, kind: ErrNullValue, Reason: fmt.Sprintf("Unknown config operation %d for %s", op.Kind, clip(op.Name))}
		}
	}
	return next, nil
}

// notList returns the error for appending to or subtracting from a config that is not a list.
func notList(op Op) *Error {
	verb := "APPEND"
	if op.Kind == OpSubtract {
		verb = "SUBTRACT"
	}

	reason := fmt.Sprintf("Can't %s to key %s because its type is not LIST.", verb, op.Name)
	return &Error{Name: op.Name, Value: *op.Value, kind: ErrInvalidValue, Reason: reason}
}

func mergeList(now, value string, add bool) string {
	list := SplitList(now)
	for _, v := range SplitList(value) {
		at := slices.Index(list, v)
		switch {
		case add && at < 0:
			list = append(list, v)
		case !add && at >= 0:
			list = slices.Delete(list, at, at+1)
		}
	}
	return strings.Join(list, ",")
}
