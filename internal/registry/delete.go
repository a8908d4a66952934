package registry

import (
	"slices"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

func deleteSubject(c *call) (any, error) {
	return c.leader.write(func(all *catalog.Catalog) (any, []catalog.Record, error) {
		versions, permanent := all.Versions(c.subject), c.flag("permanent")
		switch live := catalog.Live(versions); {
		case len(versions) == 0:
			return nil, nil, c.errNoSubject()
		case permanent && len(live) > 0:
			return nil, nil, refuse(subjectNotDeleted, "the subject %q must be soft-deleted before it is deleted permanently", c.subject)
		case permanent:
		case len(live) == 0:
			return nil, nil, refuse(subjectDeleted, "the subject %q is soft-deleted already; a permanent deletion removes it", c.subject)
		default:
			versions = live
		}
		var numbers []int32
		for _, v := range versions {
			numbers = append(numbers, v.Version)
		}
		records, err := c.deletion(all, versions, all.SoftDeleteAll(c.subject))
		return numbers, records, err
	})
}

func deleteVersion(c *call) (any, error) {
	return c.leader.write(func(all *catalog.Catalog) (any, []catalog.Record, error) {
		among, permanent := all.Versions(c.subject), c.flag("permanent")
		if c.version == latest && !permanent {
			among = catalog.Live(among)
		}
		v, err := c.pick(among)
		switch {
		case err != nil:
			return nil, nil, err
		case permanent && !v.Deleted:
			return nil, nil, refuse(versionNotDeleted, "version %d of %q must be soft-deleted before it is deleted permanently", v.Version, c.subject)
		case !permanent && v.Deleted:
			return nil, nil, refuse(versionDeleted, "version %d of %q is soft-deleted already; a permanent deletion removes it", v.Version, c.subject)
		}
		records, err := c.deletion(all, []*catalog.Version{v}, catalog.SoftDelete(v))
		return v.Version, records, err
	})
}

// deletion returns the records that delete versions of the subject. soft is the one that
// soft-deletes them. The subject's config and mode go with its last live version.
func (c *call) deletion(all *catalog.Catalog, versions []*catalog.Version, soft catalog.Record) ([]catalog.Record, error) {
	if err := writable(all, c.subject); err != nil {
		return nil, err
	}
	permanent := c.flag("permanent")
	for _, v := range versions {
		for _, user := range all.Users(v) {
			// Records that were written with a soft-deleted schema still need its references.
			if (permanent || !user.Deleted) && !slices.Contains(versions, user) {
				return nil, refuse(referenced, "version %d of %q is a reference of the schema with the id %d: delete that first", v.Version, c.subject, user.ID)
			}
		}
	}
	if permanent {
		return all.Remove(versions), nil
	}
	records := []catalog.Record{soft}
	if len(versions) == len(catalog.Live(all.Versions(c.subject))) {
		records = slices.Concat(records, all.Set(catalog.Config, c.subject, nil), all.Set(catalog.Mode, c.subject, nil))
	}
	return records, nil
}
