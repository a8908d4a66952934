package registry

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// wanted returns a new list of the versions that the request asks for: live ones unless it says
// otherwise.
func (c *call) wanted(all []*catalog.Version) []*catalog.Version {
	only, also := c.flag("deletedOnly"), c.flag("deleted")
	return slices.DeleteFunc(slices.Clone(all), func(v *catalog.Version) bool { return v.Deleted != only && (only || !also) })
}

// errNoSubject has the words that some clients look for, as have the errors about versions and ids.
func (c *call) errNoSubject() error { return refuse(noSubject, "Subject '%s' not found.", c.subject) }

// pick returns the version that the path names.
func (c *call) pick(among []*catalog.Version) (*catalog.Version, error) {
	if len(among) == 0 {
		return nil, c.errNoSubject()
	}
	for _, v := range slices.Backward(among) {
		if v.Version == c.version || c.version == latest {
			return v, nil
		}
	}
	return nil, refuse(noVersion, "Version %d not found.", c.version)
}

// show returns the answer with a version, in the form that the request asks for.
func (c *call) show(v catalog.Version) (*answer, error) {
	if v.Type() == schema.Protobuf && c.query.Get("format") == "serialized" {
		err := c.leader.parsing(func() error {
			s, err := c.leader.parse(&v)
			if err == nil {
				v.Text = s.Descriptor()
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	if c.endsIn("schema") {
		return &answer{Body: []byte(v.Text)}, nil
	}
	if c.route.cached { // the client may not be allowed to know of this subject
		v.Subject, v.Version, v.Deleted = "", 0, false
	}
	return answerOf(v), nil
}

// showFound is show for the result of a read or a write.
func (c *call) showFound(version any, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return c.show(*version.(*catalog.Version))
}

// withID returns the versions that have the id or the GUID in the path.
func (c *call) withID() ([]*catalog.Version, error) {
	result, err := c.leader.read(func(all *catalog.Catalog) (any, error) {
		if c.guid != "" {
			return slices.DeleteFunc(all.ByGUID(c.guid), func(v *catalog.Version) bool { return v.GUID != c.guid }), nil
		}
		return all.ByID(catalog.ContextOf(c.subject), c.id), nil
	})
	found, _ := result.([]*catalog.Version)
	switch {
	case err != nil || len(found) > 0:
		return found, err
	case c.guid != "":
		return nil, refuse(noSchema, "Schema %.40s not found", c.guid)
	}
	return nil, refuse(noSchema, "Schema %d not found", c.id)
}

func schemaByID(c *call) (any, error) {
	found, err := c.withID()
	if err != nil {
		return nil, err
	}
	// Another registry may have stored one id with several texts.
	own := max(0, slices.IndexFunc(found, func(v *catalog.Version) bool { return v.Subject == c.subject }))
	a, err := c.show(*found[own])
	for i := 0; i < len(found) && err == nil; i++ {
		a.Subjects = append(a.Subjects, found[i].Subject)
	}
	return a, err
}

func usesOfID(c *call) (any, error) {
	found, err := c.withID()
	slices.SortFunc(found, func(a, b *catalog.Version) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
	return items(c.wanted(found), func(v *catalog.Version) any {
		if c.endsIn("subjects") {
			return v.Subject
		}
		return map[string]any{"subject": v.Subject, "version": v.Version}
	}), err
}

func items(versions []*catalog.Version, value func(*catalog.Version) any) (out []item) {
	for _, v := range versions {
		out = append(out, item{Subject: v.Subject, value: value(v)})
	}
	return out
}

// matching returns the subjects with the request's prefix, in which :*: stands for all contexts.
func (c *call) matching(all *catalog.Catalog) []string {
	prefix, everywhere := strings.CutPrefix(cmp.Or(c.query.Get("subjectPrefix"), ":*:"), ":*:")
	context, prefix := catalog.Split(catalog.Qualify(c.context, prefix))
	return slices.DeleteFunc(all.Subjects(), func(subject string) bool {
		in, name := catalog.Split(subject)
		return !strings.HasPrefix(name, prefix) || in != context && (!everywhere || c.context != "")
	})
}

func listSubjects(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		var out []item
		for _, subject := range c.matching(all) {
			last := cmp.Or(all.Latest(subject), all.Versions(subject)[0])
			out = append(out, items(c.wanted([]*catalog.Version{last}), func(*catalog.Version) any { return subject })...)
		}
		return out, nil
	})
}

func listSchemas(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		var out []item
		for _, subject := range c.matching(all) {
			versions, from := c.wanted(all.Versions(subject)), 0
			if c.flag("latestOnly") {
				from = max(len(versions)-1, 0)
			}
			out = append(out, items(versions[from:], func(v *catalog.Version) any { return v })...)
		}
		return out, nil
	})
}

func listContexts(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		out := []item{{value: "."}}
		for _, subject := range all.Subjects() {
			if context := catalog.ContextOf(subject); context != "" {
				out = append(out, item{Subject: subject, value: strings.Trim(context, ":")})
			}
		}
		return out, nil
	})
}

func listVersions(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		versions := c.wanted(all.Versions(c.subject))
		if len(versions) == 0 {
			return nil, c.errNoSubject()
		}
		return items(versions, func(v *catalog.Version) any { return v.Version }), nil
	})
}

func getVersion(c *call) (any, error) {
	return c.showFound(c.leader.read(func(all *catalog.Catalog) (any, error) { return c.pick(c.wanted(all.Versions(c.subject))) }))
}

func listUsers(c *call) (any, error) {
	return c.leader.read(func(all *catalog.Catalog) (any, error) {
		v, err := c.pick(c.wanted(all.Versions(c.subject)))
		if err != nil {
			return nil, err
		}
		users := c.wanted(all.Users(v))
		slices.SortFunc(users, func(a, b *catalog.Version) int { return cmp.Compare(a.ID, b.ID) })
		return items(users, func(v *catalog.Version) any { return v.ID }), nil
	})
}

// versionByMetadata finds the last version whose metadata have all the properties in the query.
func versionByMetadata(c *call) (any, error) {
	versions, err := c.leader.read(func(all *catalog.Catalog) (any, error) { return c.wanted(all.Versions(c.subject)), nil })
	if err != nil {
		return nil, err
	}
	for _, v := range slices.Backward(versions.([]*catalog.Version)) {
		if slices.EqualFunc(c.query["key"], c.query["value"], func(key, value string) bool { return c.leader.ctx.Err() == nil && v.Property(key) == value }) {
			return c.show(*v)
		}
	}
	return nil, cmp.Or(c.leader.ctx.Err(), errNoSchema)
}
