package catalog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// These are the kinds of records. Records of other kinds stay in the topic and are ignored.
const (
	Config = "CONFIG"
	Mode   = "MODE"

	schemaKind = "SCHEMA"
	// deleteKind soft-deletes a subject's versions up to the number in the record. It affects only versions that were
	// written earlier in the topic.
	deleteKind = "DELETE_SUBJECT"
	// clearKind removes the soft-deleted versions that were written earlier in the topic.
	clearKind = "CLEAR_SUBJECT"
	// noopKind is ignored by other registries. This registry uses it to reserve an id that has no version any more.
	noopKind = "NOOP"
)

// retiredPrefix, followed by a schema id, forms the subject of a noopKind record.
const retiredPrefix = "chronik-retired-id-"

// ErrTooLarge says that the records have more than MaxLoaded bytes. The catalog then applies no further records.
var ErrTooLarge = fmt.Errorf("the schemas have more than %d MiB", MaxLoaded>>20)

// Record is a record of the topic. A nil value is a tombstone.
type Record struct{ Key, Value []byte }

// Settings are the fields of a Config or a Mode. Settings that belong to a Catalog are immutable.
type Settings map[string]any

// slot is the parsed form of a record key. Different registries serialize the same key differently.
type slot struct {
	kind, subject string
	version       int32
}

func slotOf(v *Version) slot { return slot{schemaKind, v.Subject, v.Version} }

// stored says what the topic has for a slot. Compaction compares bytes, so each of the keys needs
// its own tombstone.
type stored struct {
	keys  []string
	bytes int    // the size of the last record, or 0 if the slot is empty
	owner string // the subject that the bytes count for
}

type key struct {
	Kind    string  `json:"keytype"`
	Subject *string `json:"subject"`
	Version int32   `json:"version,omitempty"`
	Magic   int     `json:"magic"`
	Offset  *int64  `json:"seq,omitempty"`
}

// retirement is the value of a record of noopKind.
type retirement struct {
	ID  int32  `json:"id"`
	Sum string `json:"sum"`
	// Of is the subject that had the id, if it is known.
	Of string `json:"of,omitempty"`
}

// Apply applies the next record of the topic. After an error the record has changed nothing, except that an id in it is
// not reused.
func (c *Catalog) Apply(offset int64, r Record) error {
	if c.bytes > MaxLoaded {
		return ErrTooLarge
	}
	var k key
	if err := json.Unmarshal(r.Key, &k); err != nil {
		return fmt.Errorf("the key is not a schema registry key: %w", err)
	}
	s := slot{kind: k.Kind, version: k.Version}
	if k.Subject != nil {
		s.subject = Qualify("", *k.Subject)
	}
	if len(r.Value) == 0 {
		c.empty(s, string(r.Key))
		return nil
	}
	if known, err := c.fill(s, r.Value); err != nil || !known {
		return err
	}
	c.Misplaced = c.Misplaced || k.Offset != nil && *k.Offset != offset
	have, size := c.stored[s], len(r.Key)+len(r.Value)
	if !slices.Contains(have.keys, string(r.Key)) {
		have.keys = append(have.keys, string(r.Key))
	}
	owner := ownerOf(s, r.Value)
	c.count(have.owner, -have.bytes)
	c.count(owner, size)
	c.stored[s] = stored{have.keys, size, owner}
	return nil
}

// ownerOf returns the subject that a valid record counts for.
func ownerOf(s slot, value []byte) string {
	var r retirement
	if s.kind == noopKind && json.Unmarshal(value, &r) == nil {
		return r.Of
	}
	return s.subject
}

func (c *Catalog) count(owner string, bytes int) {
	c.bytes += bytes
	c.usage[owner] += bytes
	if c.usage[owner] == 0 {
		delete(c.usage, owner)
	}
}

// empty empties a slot, and forgets the key that has got a tombstone.
func (c *Catalog) empty(s slot, key string) {
	if s.kind == schemaKind {
		c.remove(s)
	}
	delete(c.settings, s)
	have := c.stored[s]
	delete(c.stored, s)
	c.count(have.owner, -have.bytes)
	if left := slices.DeleteFunc(have.keys, func(k string) bool { return k == key }); len(left) > 0 {
		c.stored[s] = stored{keys: left}
	}
}

// fill applies the value of a record that is not a tombstone. known is false if the catalog ignores such records.
func (c *Catalog) fill(s slot, value []byte) (known bool, err error) {
	switch {
	case s.kind == schemaKind:
		v := new(Version)
		err := json.Unmarshal(value, v) // still decodes the id if another field has the wrong type
		if v.ID > 0 {
			c.used(id{ContextOf(s.subject), v.ID})
		}
		if err != nil {
			return false, err
		}
		if v.Subject, v.Version = s.subject, s.version; v.Text == "" || v.Version < 1 || v.ID < 0 {
			return false, errors.New("the record lacks the text, the version or the id of a schema")
		}
		v.Normalize()
		c.add(v)
	case s.kind == Config || s.kind == Mode:
		var set Settings
		if err := json.Unmarshal(value, &set); err != nil {
			return false, err
		}
		maps.DeleteFunc(set, func(name string, v any) bool {
			return v == nil || name == "subject" || name == "offset" || name == "ts"
		})
		c.settings[s] = set
	case s.kind == deleteKind:
		var upTo Version
		if err := json.Unmarshal(value, &upTo); err != nil {
			return false, err
		}
		for i, v := range c.subjects[s.subject] {
			if v.Version <= upTo.Version {
				c.subjects[s.subject][i] = v.deleted()
			}
		}
	case s.kind == clearKind:
		c.clear(s.subject)
	case s.kind == noopKind && strings.Contains(s.subject, retiredPrefix):
		var r retirement
		if err := json.Unmarshal(value, &r); err != nil {
			return false, err
		}
		i := id{ContextOf(s.subject), r.ID}
		c.retired[i] = r.Sum
		c.used(i)
	default:
		return false, nil
	}
	return true, nil
}

// clear removes the soft-deleted versions of a subject, or of all subjects of a context.
func (c *Catalog) clear(scope string) {
	for _, subject := range c.Within(scope) {
		for _, v := range slices.Clone(c.subjects[subject]) {
			if v.Deleted {
				c.empty(slotOf(v), "")
			}
		}
	}
}

// Within returns all subjects of scope if scope is a context. Otherwise scope is a subject, and is the only result.
func (c *Catalog) Within(scope string) []string {
	if ContextOf(scope) != scope {
		return []string{scope}
	}
	return slices.DeleteFunc(c.Subjects(), func(s string) bool { return ContextOf(s) != scope })
}

func (v *Version) deleted() *Version {
	gone := *v
	gone.Deleted = true
	return &gone
}

func put(s slot, value any) Record {
	k := key{Kind: s.kind, Version: s.version}
	if s.subject != "" {
		k.Subject = &s.subject
	}
	if s.kind == schemaKind {
		k.Magic = 1
	}
	return Record{Marshal(k), Marshal(value)}
}

func (c *Catalog) tombstones(s slot) (out []Record) {
	for _, key := range c.stored[s].keys {
		out = append(out, Record{Key: []byte(key)})
	}
	return out
}

// Put returns the record that adds a version.
func Put(v *Version) Record {
	return put(slotOf(v), struct {
		*Version
		Deleted bool `json:"deleted"` // written even if false
	}{v, v.Deleted})
}

// SoftDelete returns the record that soft-deletes a version.
func SoftDelete(v *Version) Record { return Put(v.deleted()) }

// SoftDeleteAll returns the record that soft-deletes all versions of a subject. The subject must have at least one
// version.
func (c *Catalog) SoftDeleteAll(subject string) Record {
	all := c.subjects[subject]
	return put(slot{kind: deleteKind, subject: subject}, Settings{"subject": subject, "version": all[len(all)-1].Version})
}

// Set returns the records that replace a Config or a Mode. nil removes it.
func (c *Catalog) Set(kind, subject string, to Settings) []Record {
	s := slot{kind: kind, subject: subject}
	if to == nil {
		return c.tombstones(s)
	}
	if to = maps.Clone(to); subject != "" {
		to["subject"] = subject
	}
	return []Record{put(s, to)}
}

func (i id) slot() slot {
	return slot{kind: noopKind, subject: fmt.Sprint(i.context, retiredPrefix, i.number)}
}

// Remove returns the records that delete some versions of one subject permanently, and keep their ids from being
// reused.
func (c *Catalog) Remove(versions []*Version) (out []Record) {
	for _, v := range versions {
		out = append(out, put(idOf(v).slot(), retirement{v.ID, v.typedChecksum(), v.Subject}))
		out = append(out, c.tombstones(slotOf(v))...)
	}
	if subject := versions[0].Subject; len(versions) == len(c.subjects[subject]) {
		out = append(out, c.tombstones(slot{kind: deleteKind, subject: subject})...)
	}
	return out
}

// Unfinished returns the records that another registry has left out of its deletions. Without them,
// compaction would bring a version back that has a record with an older key, or forget an id.
func (c *Catalog) Unfinished() (out []Record) {
	for i, sum := range c.retired {
		if c.stored[i.slot()].bytes == 0 {
			out = append(out, put(i.slot(), retirement{ID: i.number, Sum: sum}))
		}
	}
	for s, have := range c.stored {
		if have.bytes == 0 && s.kind != noopKind {
			out = append(out, c.tombstones(s)...)
		}
	}
	slices.SortFunc(out, func(a, b Record) int { return bytes.Compare(a.Key, b.Key) })
	return out
}
