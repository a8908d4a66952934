package schema

import (
	"slices"
	"strings"
)

// promotions maps each primitive reader type to the writer types that can be promoted to it.
var promotions = map[string][]string{
	"long": {"int"}, "float": {"int", "long"}, "double": {"int", "long", "float"}, "bytes": {"string"}, "string": {"bytes"},
}

// compare follows the specification's "Schema Resolution". Unlike Java, it also compares the units of logical types.
func (t *avroType) compare(c *comparison, writer format) {
	switch w := writer.(*avroType); {
	case !c.spend(1):
	case t == w && t.imported: // Both schemas import this very type.
	case w.kind == "union":
		for _, branch := range w.branches {
			t.compare(c, branch)
		}
	case t.kind == "union":
		t.compareBranches(c, w)
	case !t.matches(c, w):
		c.differ("the reader's %s can't read the writer's %s", t.describe(), w.describe())
	case t.misreads(w):
		c.differ("the reader's %s would misread the writer's %s", t.unit(), w.unit())
	case t.item != nil:
		c.at("*", func() { t.item.compare(c, w.item) })
	case t.size != w.size:
		c.differ("%s has %d bytes for the reader, and %d for the writer", t.full(), t.size, w.size)
	case t.kind == "record":
		c.once(t, w, func() { t.compareFields(c, w) })
	case t.kind == "enum" && t.source.str("default") == "":
		c.once(t, w, func() {
			c.spend(len(w.symbols))
			missing := slices.DeleteFunc(slices.Clone(w.symbols), func(s string) bool { _, ok := t.indexes[s]; return ok })
			if len(missing) > 0 {
				c.differ("the reader's enum %s has no default, and lacks %s", t.full(), strings.Join(missing, ", "))
			}
		})
	}
}

func (t *avroType) describe() string { return strings.TrimSpace(t.kind + " " + t.full()) }

// misreads reports whether the reader's type t gives the writer's number another meaning. A type without a unit may gain
// one, which only states what its numbers have meant.
func (t *avroType) misreads(w *avroType) bool {
	return t.unit() != "" && w.unit() != "" && t.unit() != w.unit()
}

// matches reports whether the reader's type t accepts the kind and the name of the writer's type w, allowing for
// promotions and aliases.
func (t *avroType) matches(c *comparison, w *avroType) bool {
	if t.kind != w.kind {
		return slices.Contains(promotions[t.kind], w.kind)
	}
	return t.name == w.name || c.spend(len(t.aliases)/16) && slices.Contains(t.aliases, w.avroName)
}

// compareBranches looks for a branch of the reader's union t that can read the writer's type w.
func (t *avroType) compareBranches(c *comparison, w *avroType) {
	var nearest *avroType
	c.spend(len(t.branches) / 16)
	for _, branch := range t.branches {
		if branch.matches(c, w) {
			if nearest = branch; c.fits(func() { branch.compare(c, w) }) {
				return
			}
		}
	}
	if nearest == nil || c.quiet {
		c.differ("the reader's union has no branch for the writer's %s", w.describe())
		return
	}
	nearest.compare(c, w)
}

func (t *avroType) compareFields(c *comparison, w *avroType) {
	for _, f := range t.fields {
		c.spend(1 + len(f.aliases))
		var found []int
		for _, name := range append([]string{f.name}, f.aliases...) {
			if i, ok := w.indexes[name]; ok {
				found = append(found, i)
			}
		}
		c.at(f.name, func() {
			switch found = slices.Compact(found); {
			case len(found) > 1:
				c.differ("by its aliases, the reader's field stands for several fields of the writer")
			case len(found) == 1:
				f.of.compare(c, w.fields[found[0]].of)
			case f.source.get("default") == nil:
				c.differ("the writer lacks this field, and the reader has no default for it")
			}
		})
	}
}
