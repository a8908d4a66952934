package registry

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

var errNoSchema = refuse(noSchema, "Schema not found")

func lookUp(c *call) (any, error) {
	return c.showFound(c.judge(func(n *candidate) (change, error) {
		among := c.wanted(n.versions)
		if len(among) == 0 {
			return nil, c.errNoSubject()
		}
		found, err := n.find(among, func() error { return errNoSchema })
		return only(found), err
	}))
}

// checkCompatibility compares with one version, or says whether register would take the schema.
func checkCompatibility(c *call) (any, error) {
	return c.judge(func(n *candidate) (change, error) {
		among, with := catalog.Live(n.versions), n.predecessors
		if c.version > 0 || c.version == latest && len(among) > 0 {
			one, err := c.pick(among)
			if err != nil {
				return nil, err
			}
			among, with = nil, func() []*catalog.Version { return []*catalog.Version{one} }
		}
		var reasons []string
		_, err := n.find(among, func() (err error) {
			reasons, err = n.conflicts(with())
			return err
		})
		result := map[string]any{"is_compatible": len(reasons) == 0}
		if c.flag("verbose") {
			result["messages"] = append([]string{}, reasons...)
		}
		return only(result), err
	})
}

func register(c *call) (any, error) {
	return c.showFound(c.judge(func(n *candidate) (change, error) {
		if n.mode == importMode && n.v.ID >= 0 {
			return n.imported, c.leader.parsing(n.parse)
		}
		among := slices.DeleteFunc(catalog.Live(n.versions), func(v *catalog.Version) bool {
			return n.v.ID > 0 && v.ID != n.v.ID || n.v.Version > 0 && v.Version != n.v.Version
		})
		found, err := n.find(among, n.admissible)
		if found != nil {
			return only(found), err
		}
		return n.added, err
	}))
}

func (n *candidate) nextVersion() int32 {
	if len(n.versions) == 0 {
		return 1
	}
	return n.versions[len(n.versions)-1].Version + 1
}

// admissible refuses a schema that may not become the subject's next version.
func (n *candidate) admissible() error {
	switch {
	case n.mode == importMode:
		return refuse(notPermitted, "the subject %q is in the mode IMPORT: give the schema's id, or set the mode READWRITE", n.subject)
	case n.mode != readWrite:
		return errReadOnly(n.subject)
	case n.v.ID > 0 || n.v.Version > 0 && n.v.Version != n.nextVersion():
		return refuse(notPermitted, "an id, or another version than %d, can be chosen only in the mode IMPORT", n.nextVersion())
	}
	reasons, err := n.conflicts(n.predecessors())
	if len(reasons) > 0 {
		return refuse(incompatible, "the schema is incompatible with an earlier schema of the subject %q, whose compatibility is %s: %s",
			n.subject, n.level(), strings.Join(reasons, "; "))
	}
	return err
}

// added makes the candidate the next version. It has the id of the same schema in its context, or
// a new one.
func (n *candidate) added(all *catalog.Catalog) (any, []catalog.Record, error) {
	v, context := n.v, catalog.ContextOf(n.subject)
	v.ID, v.GUID, v.Deleted = max(all.Highest(context), n.leader.r.cfg.Image().SchemaFloor)+1, v.Sum(), false
	for _, other := range all.ByGUID(v.GUID) {
		if catalog.ContextOf(other.Subject) == context && other.Same(&v) {
			v.ID, v.GUID = other.ID, other.GUID
			break
		}
	}
	return n.store(all, &v)
}

// imported stores a schema of another registry with its id, its GUID and its very text. It may be
// soft-deleted.
func (n *candidate) imported(all *catalog.Catalog) (any, []catalog.Record, error) {
	v := n.v
	if strings.ContainsAny(n.posted.Text, `{[";`) { // it is no descriptor
		v.Text = n.posted.Text
	}
	if all.Taken(&v) {
		return nil, nil, refuse(notPermitted, "the id %d means another schema for ever: import into a context of its own", v.ID)
	}
	for _, have := range n.versions {
		switch {
		case have.ID == v.ID && !have.Deleted && (v.Version == 0 || v.Version == have.Version):
			return have, nil, nil
		case have.ID != v.ID && have.Version == v.Version:
			return nil, nil, refuse(notPermitted, "version %d of %q has the id %d", v.Version, v.Subject, have.ID)
		}
	}
	v.GUID = v.Sum()
	if given, err := uuid.Parse(n.posted.GUID); err == nil {
		v.GUID = given.String()
	}
	return n.store(all, &v)
}

func (n *candidate) store(all *catalog.Catalog, v *catalog.Version) (any, []catalog.Record, error) {
	if v.Version = cmp.Or(v.Version, n.nextVersion()); v.ID < 0 || v.Version < 0 {
		return nil, nil, refuse(notPermitted, "ids and versions end at %d: use another context", math.MaxInt32)
	}
	// A sum leaves out the type, and MD5 has collisions.
	for slices.ContainsFunc(all.ByGUID(v.GUID), func(o *catalog.Version) bool { return o.GUID == v.GUID && !o.Same(v) }) {
		v.GUID = uuid.NewSHA1(uuid.Nil, []byte(v.GUID+v.Text)).String()
	}
	record := catalog.Put(v)
	return v, []catalog.Record{record}, room(all, record)
}
