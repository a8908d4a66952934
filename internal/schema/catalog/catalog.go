// Package catalog is the in-memory state of the _schemas topic: a schema registry's subjects with their versions,
// configs and modes. It reads the records that Confluent Schema Registry, Karapace and Redpanda write, and builds the
// records for changes.
//
// A context is a namespace of subjects with its own schema ids, written as the prefix ":.name:". A live version is a
// version that is not soft-deleted. A slot is a parsed record key. An id is retired once all its versions are
// permanently deleted, and is never given to another schema.
package catalog

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/chronik-go/chronik/internal/schema"
)

const (
	// MaxBytes is the total size of records beyond which the registry adds no more.
	MaxBytes = 64 << 20
	// MaxLoaded is the size up to which records are read. Other registries have no limit.
	MaxLoaded = 2 * MaxBytes
	// MaxReferences bounds the references of a schema, and the versions that it needs through them.
	MaxReferences = 1000
	// maxDepth bounds the length of a chain of references. maxFollowed bounds the total references of a schema and of
	// all its imports, counting repetitions.
	maxDepth, maxFollowed = 100, 20 * MaxReferences
)

// id is the id of a schema. Each context numbers its schemas separately.
type id struct {
	context string
	number  int32
}

func idOf(v *Version) id { return id{ContextOf(v.Subject), v.ID} }

// Catalog is the state that the records of the topic lead to. It is not safe for concurrent use.
// The lists that it returns are valid until the next Apply, and must not be changed. The zero
// value can only be read.
type Catalog struct {
	subjects   map[string][]*Version // by rising version
	byID       map[id][]slot
	byNumber   map[int32][]slot       // like byID, but across all contexts
	byChecksum map[string][]slot      // by GUID, and by Checksum if that differs
	users      map[slot]map[slot]bool // for each version, the versions that reference it
	settings   map[slot]Settings
	highest    map[string]int32 // the highest id ever used, by context
	retired    map[id]string    // the typedChecksum of ids that no version has any more
	stored     map[slot]stored
	bytes      int
	usage      map[string]int // each subject's part of bytes
	sorted     []string       // the keys of subjects; nil until WithPrefix needs them, so that loading sorts nothing
	// Misplaced says that a record of Redpanda is not at the offset that it names. Redpanda would
	// ignore it, but in a copy of the topic nothing tells whether it did.
	Misplaced bool
}

// New returns the catalog of an empty topic.
func New() *Catalog {
	return &Catalog{
		subjects: map[string][]*Version{}, byID: map[id][]slot{}, byChecksum: map[string][]slot{}, users: map[slot]map[slot]bool{},
		settings: map[slot]Settings{}, highest: map[string]int32{}, retired: map[id]string{}, stored: map[slot]stored{},
		usage: map[string]int{}, byNumber: map[int32][]slot{},
	}
}

// Bytes returns the total size of the live records.
func (c *Catalog) Bytes() int { return c.bytes }

// Subjects returns the sorted names of all subjects, also of those with deleted versions only.
func (c *Catalog) Subjects() []string { return slices.Sorted(maps.Keys(c.subjects)) }

// WithPrefix returns the part of Subjects that has a prefix.
func (c *Catalog) WithPrefix(prefix string) []string {
	if c.sorted == nil {
		c.sorted = c.Subjects()
	}
	from, _ := slices.BinarySearch(c.sorted, prefix)
	rest := c.sorted[from:]
	return rest[:sort.Search(len(rest), func(i int) bool { return !strings.HasPrefix(rest[i], prefix) })]
}

// keepSorted updates c.sorted after a subject has gained or lost a version.
func (c *Catalog) keepSorted(subject string) {
	position, listed := slices.BinarySearch(c.sorted, subject)
	switch exists := len(c.subjects[subject]) > 0; {
	case listed && !exists:
		c.sorted = slices.Delete(c.sorted, position, position+1)
	case exists && !listed && c.sorted != nil:
		c.sorted = slices.Insert(c.sorted, position, subject)
	}
}

// Usage yields Bytes by subject, in any order. Permanently deleted versions leave some bytes behind.
func (c *Catalog) Usage() iter.Seq2[string, int] { return maps.All(c.usage) }

// Contexts returns the contexts that have ever had a schema, sorted, so the default one is first.
func (c *Catalog) Contexts() []string { return slices.Sorted(maps.Keys(c.highest)) }

// Versions returns the versions of a subject in rising order, with the deleted ones.
func (c *Catalog) Versions(subject string) []*Version { return c.subjects[subject] }

// Live returns a new list of the versions that are not deleted.
func Live(all []*Version) []*Version {
	return slices.DeleteFunc(slices.Clone(all), func(v *Version) bool { return v.Deleted })
}

// Latest returns the last version of a subject that is not deleted, nil if there is none.
func (c *Catalog) Latest(subject string) *Version {
	for _, v := range slices.Backward(c.subjects[subject]) {
		if !v.Deleted {
			return v
		}
	}
	return nil
}

func (c *Catalog) versionIndex(subject string, version int32) (int, bool) {
	return slices.BinarySearchFunc(c.subjects[subject], version, func(v *Version, n int32) int { return cmp.Compare(v.Version, n) })
}

// Version returns a version, which may be deleted, or nil.
func (c *Catalog) Version(subject string, version int32) *Version {
	if i, ok := c.versionIndex(subject, version); ok {
		return c.subjects[subject][i]
	}
	return nil
}

func (c *Catalog) in(slots []slot) (out []*Version) {
	for _, s := range slots {
		out = append(out, c.Version(s.subject, s.version))
	}
	return out
}

// ByID returns the versions with an id in a context.
func (c *Catalog) ByID(context string, number int32) []*Version {
	return c.in(c.byID[id{context, number}])
}

// InAnyContext returns the version that has the id number under a subject with the given name, or nil. If several
// contexts have such a version, the context that sorts first wins.
func (c *Catalog) InAnyContext(name string, number int32) (first *Version) {
	for _, s := range c.byNumber[number] {
		context, plain := Split(s.subject)
		if plain == name && (first == nil || context < ContextOf(first.Subject)) {
			first = c.Version(s.subject, s.version)
		}
	}
	return first
}

// ByNumber returns the versions of all contexts with an id.
func (c *Catalog) ByNumber(number int32) []*Version { return c.in(c.byNumber[number]) }

// ByGUID returns the versions of all contexts with a GUID or a Checksum.
func (c *Catalog) ByGUID(guid string) []*Version { return c.in(c.byChecksum[guid]) }

// Users returns the versions that name v as a reference, with the deleted ones.
func (c *Catalog) Users(v *Version) []*Version {
	return c.in(slices.SortedFunc(maps.Keys(c.users[slotOf(v)]), func(a, b slot) int {
		return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.version, b.version))
	}))
}

// Highest returns the highest id that a context has ever had.
func (c *Catalog) Highest(context string) int32 { return c.highest[context] }

// Taken reports whether the id of v belongs, or has ever belonged, to a different schema.
func (c *Catalog) Taken(v *Version) bool {
	if have := c.in(c.byID[idOf(v)]); len(have) > 0 {
		return !slices.ContainsFunc(have, v.Same)
	}
	sum, retired := c.retired[idOf(v)]
	return retired && sum != v.typedChecksum()
}

// Settings returns the Config or the Mode of a subject, of a context, or with "" the global one.
// It is nil if there is none.
func (c *Catalog) Settings(kind, subject string) Settings {
	return c.settings[slot{kind: kind, subject: subject}]
}

const (
	// LevelField and ModeField are the main fields of a Config and of a Mode.
	LevelField, ModeField = "compatibilityLevel", "mode"
	// OverrideMode is READONLY also for the subjects that have a mode of their own.
	OverrideMode = "READONLY_OVERRIDE"
)

// InForce is Settings with each missing field taken from the subject's context, or else from the
// global settings, or else from the defaults.
func (c *Catalog) InForce(kind, subject string) Settings {
	out := Settings{LevelField: "BACKWARD"}
	if kind == Mode {
		out = Settings{ModeField: "READWRITE"}
	}
	for _, scope := range []string{"", ContextOf(subject), subject} {
		if out[ModeField] != OverrideMode {
			maps.Copy(out, c.Settings(kind, scope))
		}
	}
	return out
}

// Imports returns all that v needs to be parsed. v itself need not be in the catalog.
func (c *Catalog) Imports(v *Version) ([]schema.Import, error) {
	return Imports(v, func(subject string, version int32) (*Version, error) { return c.Version(subject, version), nil })
}

// ImportedSubjects returns the subjects that Imports looks at, whether it fails or not.
func (c *Catalog) ImportedSubjects(v *Version) (subjects []string) {
	_, _ = Imports(v, func(subject string, version int32) (*Version, error) {
		subjects = append(subjects, subject)
		return c.Version(subject, version), nil
	})
	return subjects
}

// Imports follows the references of v. find returns nil for a version that does not exist.
func Imports(v *Version, find func(subject string, version int32) (*Version, error)) (out []schema.Import, err error) {
	finished, followed := map[Reference]bool{}, 0
	var follow func(v *Version, depth int) error
	follow = func(v *Version, depth int) error {
		if followed += len(v.References); followed > maxFollowed {
			return fmt.Errorf("it and its imports have more than %d references together", maxFollowed)
		}
		for _, r := range v.References {
			r.Subject = v.Target(r)
			switch done, begun := finished[r]; {
			case done:
				continue
			case begun:
				return fmt.Errorf("the references lead in a circle through version %d of %q", r.Version, r.Subject)
			case depth >= maxDepth || len(finished) >= MaxReferences:
				return fmt.Errorf("references may be %d deep, and %d in all", maxDepth, MaxReferences)
			}
			finished[r] = false
			of, err := find(r.Subject, r.Version)
			switch {
			case err != nil:
				return err
			case of == nil:
				return fmt.Errorf("it needs version %d of %.300q, which is not registered", r.Version, r.Subject)
			case of.Type() != v.Type():
				return fmt.Errorf("it is %.40s, and its reference %q is %s", v.Type(), r.Subject, of.Type())
			}
			if err := follow(of, depth+1); err != nil {
				return err
			}
			finished[r], out = true, append(out, schema.Import{Name: r.Name, Text: of.Text})
		}
		return nil
	}
	err = follow(v, 0)
	return out, err
}

func (c *Catalog) add(v *Version) {
	i, have := c.versionIndex(v.Subject, v.Version)
	sum := v.Checksum()
	if v.GUID = cmp.Or(v.GUID, sum); have {
		if old := c.subjects[v.Subject][i]; old.ID == v.ID && old.GUID == v.GUID && old.Same(v) {
			c.subjects[v.Subject][i] = v
			return
		}
		c.remove(slotOf(v))
	}
	c.subjects[v.Subject] = slices.Insert(c.subjects[v.Subject], i, v)
	c.index(v, sum, true)
	c.used(idOf(v))
}

// used records that an id has been assigned, so that Highest includes it.
func (c *Catalog) used(i id) { c.highest[i.context] = max(c.highest[i.context], i.number) }

func (c *Catalog) remove(s slot) {
	v := c.Version(s.subject, s.version)
	if v == nil {
		return
	}
	list(c.subjects, s.subject, v, false)
	if c.index(v, v.Checksum(), false); c.byID[idOf(v)] == nil {
		c.retired[idOf(v)] = v.typedChecksum()
	}
}

// index adds a version to the indexes, or removes it.
func (c *Catalog) index(v *Version, sum string, add bool) {
	c.keepSorted(v.Subject)
	list(c.byID, idOf(v), slotOf(v), add)
	list(c.byNumber, v.ID, slotOf(v), add)
	list(c.byChecksum, sum, slotOf(v), add)
	if v.GUID != sum {
		list(c.byChecksum, v.GUID, slotOf(v), add)
	}
	for _, r := range v.References {
		target := slot{schemaKind, v.Target(r), r.Version}
		if c.users[target] == nil {
			c.users[target] = map[slot]bool{}
		}
		if add {
			c.users[target][slotOf(v)] = true
		} else if delete(c.users[target], slotOf(v)); len(c.users[target]) == 0 {
			delete(c.users, target)
		}
	}
}

// list adds v to the slice m[key], or removes v if add is false.
func list[K, V comparable](m map[K][]V, key K, v V, add bool) {
	if add {
		m[key] = append(m[key], v)
	} else if m[key] = slices.DeleteFunc(m[key], func(o V) bool { return o == v }); len(m[key]) == 0 {
		delete(m, key)
	}
}
