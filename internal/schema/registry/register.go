package registry

import (
	"math"
	"slices"
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// register adds the posted schema to a subject, unless the subject has it already. It answers with
// the version in both cases.
func register(c *call) (any, error) {
	stored, err := c.evaluate(func(n *candidate) (change, error) {
		if n.mode == importMode && n.version.ID >= 0 {
			return n.prepareImport()
		}
		return n.prepareAddition()
	})
	if err != nil {
		return nil, err
	}
	return c.versionAnswer(*stored.(*catalog.Version))
}

// prepareAddition looks for the candidate in its subject. If it is new, it must be allowed as the
// next version.
func (n *candidate) prepareAddition() (change, error) {
	var plain catalog.Version // the candidate before normalization
	found, err := n.find(possibleDuplicates(n.versions, &n.version), func() error {
		err := n.checkNewVersion()
		plain = n.version
		if err != nil || !n.normalizes() {
			return err
		}
		n.version.References = n.normalizedReferences()
		return n.adopt(n.parsed, (*schema.Schema).PrintNormalized)
	})
	if err != nil {
		return nil, err
	}
	if found != nil {
		return noChange(found), nil
	}
	return func(all *catalog.Catalog) (decision, error) {
		floor := n.call.leader.registry.cfg.Image().SchemaFloor
		if sameSchemaInContext(all, &plain) != nil {
			n.version = plain // A schema keeps the id that it has in another subject.
		}
		return decideAddition(all, n.version, floor)
	}, nil
}

// normalizedReferences returns the candidate's references sorted by name. They keep their order if it may have a
// meaning: an import of Avro can replace a type of an earlier one.
func (n *candidate) normalizedReferences() []catalog.Reference {
	sorted := n.version
	sorted.References = sortedByName(n.references)
	if slices.Equal(sorted.References, n.references) {
		return n.references
	}
	parsed, err := n.call.leader.parseStored(&sorted)
	if err != nil || parsed.ResolvedLooseHash() != n.parsed.ResolvedLooseHash() {
		return n.references
	}
	return sorted.References
}

// possibleDuplicates returns the live versions that fit the id and the version number of a posted
// schema, as far as it has them.
func possibleDuplicates(versions []*catalog.Version, posted *catalog.Version) []*catalog.Version {
	return slices.DeleteFunc(catalog.Live(versions), func(v *catalog.Version) bool {
		otherID := posted.ID > 0 && v.ID != posted.ID
		otherNumber := posted.Version > 0 && v.Version != posted.Version
		return otherID || otherNumber
	})
}

// checkNewVersion refuses a parsed candidate that may not become the subject's next version.
func (n *candidate) checkNewVersion() error {
	if err := checkModeForAddition(n.mode, &n.version, nextVersion(n.versions)); err != nil {
		return err
	}
	reasons, err := n.compareWithPredecessors()
	if err != nil {
		return err
	}
	if len(reasons) > 0 {
		return refuse(incompatible,
			"Schema being registered is incompatible with an earlier schema for subject %q, whose compatibility is %s: %s",
			n.version.Subject, levelOf(n.config), strings.Join(reasons, "; "))
	}
	return nil
}

// checkModeForAddition refuses a new version that is not an import, unless the mode is READWRITE
// and the client leaves the id and the version number to the registry. It may name the next number.
func checkModeForAddition(mode string, posted *catalog.Version, next int32) error {
	switch {
	case mode == importMode:
		return refuse(notPermitted,
			"Subject %s is not in read-write mode: the mode IMPORT needs the schema's id", posted.Subject)
	case mode != readWrite:
		return errReadOnly(posted.Subject)
	case posted.ID > 0, posted.Version > 0 && posted.Version != next:
		return refuse(notPermitted,
			"Subject %s is not in import mode: an id, or another version than %d, needs the mode IMPORT", posted.Subject, next)
	}
	return nil
}

// nextVersion returns the number after the last of a subject's versions, which may be soft-deleted.
// It is negative if the numbers are used up.
func nextVersion(versions []*catalog.Version) int32 {
	if len(versions) == 0 {
		return 1
	}
	return versions[len(versions)-1].Version + 1
}

// decideAddition makes v the next version of its subject. It gets the id that the same schema has
// elsewhere in its context. Otherwise it gets a new id above all that the context has ever had, and
// above floor, up to which ids may have been lost before a recovery.
func decideAddition(all *catalog.Catalog, v catalog.Version, floor int32) (decision, error) {
	v.Deleted = false
	if same := sameSchemaInContext(all, &v); same != nil {
		v.ID = same.ID
		v.GUID = same.GUID
	} else {
		highest := all.Highest(catalog.ContextOf(v.Subject))
		v.ID = max(highest, floor) + 1
		v.GUID = v.Checksum()
	}
	return decideStorage(all, &v)
}

// sameSchemaInContext returns a version of any subject in the context of v that has the same
// schema, or nil.
func sameSchemaInContext(all *catalog.Catalog, v *catalog.Version) *catalog.Version {
	context := catalog.ContextOf(v.Subject)
	for _, other := range all.ByGUID(v.Checksum()) {
		if catalog.ContextOf(other.Subject) == context && other.Same(v) {
			return other
		}
	}
	return nil
}

// prepareImport prepares a registration in the mode IMPORT, which keeps the exact text that the schema had in the other
// registry. The schema need not be compatible or even valid here, because records with its id already exist. A Protobuf
// descriptor is converted to text.
func (n *candidate) prepareImport() (change, error) {
	if err := n.checkImports(); err != nil {
		return nil, err
	}
	if err := n.checkUnparsed(); err != nil {
		return nil, err
	}
	if schema.IsDescriptor(n.version.Text) {
		if err := n.call.leader.withParser(n.parse); err != nil {
			return nil, err
		}
	}
	return func(all *catalog.Catalog) (decision, error) { return decideImport(all, n.version) }, nil
}

// decideImport stores a version of another registry with its id. It also keeps its number and its
// GUID if it has them, and it may be soft-deleted. Importing a live version again changes nothing.
func decideImport(all *catalog.Catalog, v catalog.Version) (decision, error) {
	if all.Taken(&v) {
		return decision{}, refuse(notPermitted,
			"Overwrite new schema with id %d is not permitted. It means another schema for ever: import into a context of its own", v.ID)
	}
	for _, stored := range all.Versions(v.Subject) {
		sameID := stored.ID == v.ID
		sameNumber := stored.Version == v.Version
		switch {
		case sameID && !stored.Deleted && (sameNumber || v.Version == 0):
			return decision{result: stored}, nil
		case sameNumber && !sameID:
			return decision{}, refuse(notPermitted, "version %d of %q has the id %d", v.Version, v.Subject, stored.ID)
		}
	}
	if given, err := uuid.Parse(v.GUID); err == nil {
		v.GUID = given.String()
	} else {
		v.GUID = v.Checksum()
	}
	return decideStorage(all, &v)
}

// decideStorage completes a version that has its id, and returns the record that stores it. The
// result is the version.
func decideStorage(all *catalog.Catalog, v *catalog.Version) (decision, error) {
	if v.Version == 0 {
		v.Version = nextVersion(all.Versions(v.Subject))
	}
	if v.ID < 0 || v.Version < 0 { // The id or the version number has overflowed.
		return decision{}, refuse(notPermitted, "ids and versions end at %d: use another context", math.MaxInt32)
	}
	// Different schemas can have the same checksum, because it leaves out the type, and MD5 has collisions.
	for guidTaken(all, v) {
		v.GUID = uuids.Derive(uuid.Nil(), []byte(v.GUID+v.Text)).String()
	}
	record := catalog.Put(v)
	if err := checkCapacity(all, record); err != nil {
		return decision{}, err
	}
	return decision{result: v, records: []catalog.Record{record}}, nil
}

// guidTaken reports whether the GUID of v belongs to another schema.
func guidTaken(all *catalog.Catalog, v *catalog.Version) bool {
	return slices.ContainsFunc(all.ByGUID(v.GUID), func(other *catalog.Version) bool {
		return other.GUID == v.GUID && !other.Same(v)
	})
}

// checkCapacity refuses a record that would take the catalog beyond its limit. Deletions are not
// checked.
func checkCapacity(all *catalog.Catalog, r catalog.Record) error {
	if all.Bytes()+len(r.Key)+len(r.Value) > catalog.MaxBytes {
		return refuse(notPermitted,
			"the registry holds at most %d MiB: permanently delete versions that no record needs", catalog.MaxBytes>>20)
	}
	return nil
}
