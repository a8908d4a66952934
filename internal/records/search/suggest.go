package search

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// suggest returns advice if r, which does not match, shows that the user has probably meant another field or value.
func (c *comparison) suggest(r *kgo.Record) string {
	switch c.field {
	case "key":
		return c.suggestKeyField(r.Key)
	case "op", "payload.op", cloudOperation:
		return c.suggestOperation(r.Value)
	}
	return ""
}

// suggestKeyField names the first field of a key that is a JSON object.
func (c *comparison) suggestKeyField(key []byte) string {
	if c.op == "contains" || strings.HasPrefix(c.want, "{") {
		return ""
	}
	for name := range members(Unwrap(key).Data) {
		return fmt.Sprintf("The keys are JSON objects: name one of their fields, such as %.80s.", child("key", string(name)))
	}
	return ""
}

// suggestOperation translates an operation, as rows show it, to the field and the letter that Debezium writes.
func (c *comparison) suggestOperation(value []byte) string {
	for letter, name := range operations {
		if c.want != letter && !strings.EqualFold(c.want, name) || c.want == letter && c.has(present) {
			continue
		}
		for _, e := range envelopes(value) {
			if e.operationField != "" {
				return fmt.Sprintf("To find Debezium's %s events, write %s = %s.", name, e.operationField, letter)
			}
		}
	}
	return ""
}
