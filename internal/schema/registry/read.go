package registry

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// filterDeleted returns a new list of the versions that the request asks for: the live ones, all of
// them with deleted=true, or the soft-deleted ones with deletedOnly=true.
func (c *call) filterDeleted(versions []*catalog.Version) []*catalog.Version {
	switch {
	case c.flag("deletedOnly"):
		return slices.DeleteFunc(slices.Clone(versions), func(v *catalog.Version) bool { return !v.Deleted })
	case c.flag("deleted"):
		return slices.Clone(versions)
	}
	return catalog.Live(versions)
}

// pickVersion returns the version with the given number, or the last version if number is latest.
func pickVersion(among []*catalog.Version, subject string, number int32) (*catalog.Version, error) {
	if len(among) == 0 {
		return nil, errNoSubject(subject)
	}
	for _, v := range slices.Backward(among) {
		if v.Version == number || number == latest {
			return v, nil
		}
	}
	return nil, errNoVersion(number)
}

// requestedVersion returns the version that the path names.
func (c *call) requestedVersion(all *catalog.Catalog) (*catalog.Version, error) {
	return pickVersion(c.filterDeleted(all.Versions(c.subject)), c.subject, c.version)
}

// versionAnswer returns the answer with a version, in the form that the request asks for.
func (c *call) versionAnswer(v catalog.Version) (*answer, error) {
	if err := c.reformat(&v); err != nil {
		return nil, err
	}
	if c.route.endsIn("schema") {
		return &answer{Body: []byte(v.Text)}, nil
	}
	if c.route.cached {
		// The request has named an id, and the client may not be allowed to know of this subject.
		v.Subject = ""
		v.Version = 0
		v.Deleted = false
	}
	return answerOf(v), nil
}

// readVersions is leader.read for a list of versions. The list must not belong to the catalog.
func (l *leader) readVersions(f func(*catalog.Catalog) []*catalog.Version) ([]*catalog.Version, error) {
	versions, err := l.read(func(all *catalog.Catalog) (any, error) { return f(all), nil })
	if err != nil {
		return nil, err
	}
	return versions.([]*catalog.Version), nil
}

// versionsWithID returns the versions that have the id or the GUID in the path. There is at least
// one.
func (c *call) versionsWithID() ([]*catalog.Version, error) {
	found, err := c.leader.readVersions(func(all *catalog.Catalog) []*catalog.Version {
		if c.guid != "" {
			return versionsWithGUID(all, c.guid)
		}
		return all.ByID(c.contextOfID(all), c.id)
	})
	switch {
	case err != nil:
		return nil, err
	case len(found) > 0:
		return found, nil
	case c.guid != "":
		return nil, refuse(noSchema, "Schema %.40s not found", c.guid)
	}
	return nil, refuse(noSchema, "Schema %d not found", c.id)
}

// contextOfID returns the context of the id in the path. A consumer may name the subject without a context. The result
// is then the first context that has the id under this subject, or else the default context.
func (c *call) contextOfID(all *catalog.Catalog) string {
	if !c.searchesContexts() {
		return catalog.ContextOf(c.subject)
	}
	if v := all.InAnyContext(c.subject, c.id); v != nil {
		return catalog.ContextOf(v.Subject)
	}
	return ""
}

// searchesContexts reports whether a request for an id names a subject, but no context.
func (c *call) searchesContexts() bool {
	named := strings.HasPrefix(c.query.Get("subject"), ":.") || strings.HasPrefix(strings.TrimLeft(c.Path, "/"), "contexts/")
	return !named && c.subject != ""
}

// isFinal reports whether the response to a lookup by id may be cached, because no later registration can change it. A
// search across contexts is final only if it has found the subject in the default context, which is searched first.
func (c *call) isFinal(a *answer) bool {
	return !c.searchesContexts() || slices.Contains(a.Subjects, c.subject)
}

// schemaByID answers with the schema that has an id or a GUID.
func schemaByID(c *call) (any, error) {
	found, err := c.versionsWithID()
	if err != nil {
		return nil, err
	}
	var subjects []string
	for _, v := range found {
		subjects = append(subjects, v.Subject)
	}
	if c.query.Has("format") { // Authorize first: reformatting occupies a parser, and its errors name imports.
		if err := c.leader.may.checkAny(subjects); err != nil {
			return nil, err
		}
	}
	// Another registry may have stored one id with several texts. The text of the request's subject is preferred.
	context := catalog.ContextOf(found[0].Subject)
	subject := catalog.Qualify(context, c.subject)
	preferred := slices.IndexFunc(found, func(v *catalog.Version) bool { return v.Subject == subject })
	shown := *found[max(preferred, 0)]
	if c.guid == "" && context != catalog.ContextOf(c.subject) {
		// The client does not know the context, and would look for the references in its own.
		shown.References = slices.Clone(shown.References)
		for i, reference := range shown.References {
			in, name := catalog.Split(shown.Target(reference))
			shown.References[i].Subject = cmp.Or(in, ":.:") + name
		}
	}
	a, err := c.versionAnswer(shown)
	if err != nil {
		return nil, err
	}
	a.Subjects = subjects
	return a, nil
}

// listUsesOfID lists the subjects, or the subjects and versions, that have the schema with an id.
func listUsesOfID(c *call) (any, error) {
	found, err := c.versionsWithID()
	if err != nil {
		return nil, err
	}
	slices.SortFunc(found, func(a, b *catalog.Version) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
	return itemsOf(c.filterDeleted(found), func(v *catalog.Version) any {
		if c.route.endsIn("subjects") {
			return v.Subject
		}
		return map[string]any{"subject": v.Subject, "version": v.Version}
	}), nil
}

// itemsOf returns a list with one value for each version.
func itemsOf(versions []*catalog.Version, value func(*catalog.Version) any) []item {
	var items []item
	for _, v := range versions {
		items = append(items, item{Subject: v.Subject, value: value(v)})
	}
	return items
}

// listContexts lists the contexts. It returns one item per subject, so that a client sees only the contexts in which it
// may read a subject. Everyone sees the default context.
func listContexts(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		items := []item{{value: "."}}
		for _, subject := range all.WithPrefix(":.") {
			if context := catalog.ContextOf(subject); context != "" {
				items = append(items, item{Subject: subject, value: strings.Trim(context, ":")})
			}
		}
		return items, nil
	})
}

func listVersions(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		versions := c.filterDeleted(all.Versions(c.subject))
		if len(versions) == 0 {
			return nil, errNoSubject(c.subject)
		}
		return itemsOf(versions, func(v *catalog.Version) any { return v.Version }), nil
	})
}

func getVersion(c *call) (any, error) {
	found, err := c.leader.read(func(all *catalog.Catalog) (any, error) { return c.requestedVersion(all) })
	if err != nil {
		return nil, err
	}
	return c.versionAnswer(*found.(*catalog.Version))
}

// listReferrers lists the ids of the schemas that name a version as a reference.
func listReferrers(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		v, err := c.requestedVersion(all)
		if err != nil {
			return nil, err
		}
		referrers := c.filterDeleted(all.Users(v))
		slices.SortFunc(referrers, func(a, b *catalog.Version) int { return cmp.Compare(a.ID, b.ID) })
		return itemsOf(referrers, func(v *catalog.Version) any { return v.ID }), nil
	})
}

// versionByMetadata finds the last version whose metadata have all the properties in the query.
func versionByMetadata(c *call) (any, error) {
	versions, err := c.leader.readVersions(func(all *catalog.Catalog) []*catalog.Version {
		return c.filterDeleted(all.Versions(c.subject))
	})
	if err != nil {
		return nil, err
	}
	ctx := c.leader.ctx
	for _, v := range slices.Backward(versions) {
		// Each property decodes the metadata, so the search ends when the request's time is up.
		hasProperty := func(key, value string) bool { return ctx.Err() == nil && v.Property(key) == value }
		if slices.EqualFunc(c.query["key"], c.query["value"], hasProperty) {
			return c.versionAnswer(*v)
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return nil, errNoSchema
}
