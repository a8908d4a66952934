package console

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

// schemaChange is a request to the schema registry with its preview. The registry checks the user's permissions, the
// subject's mode and the references to it.
type schemaChange struct {
	plan
	title   string
	request registry.Request
	next    string // the page after the change
}

// schemaPlanner decides what a form changes, given the registry's current contents.
type schemaPlanner func(g *client.Registry, form func(name string) string) (schemaChange, error)

func (f schemaPlanner) current(r *request) (c schemaChange, err error) {
	err = r.withSchemas(func(g *client.Registry) error {
		c, err = f(g, r.FormValue)
		return err
	})
	return c, err
}

func (f schemaPlanner) preview(r *request) (view, error) {
	c, err := f.current(r)
	c.Fields = append(c.Fields, [2]string{"seen", seen(c.plan)})
	if c.Command != "" {
		c.Command += r.registryFlag()
	}
	return confirmView(c.title, "Schemas", c.plan), err
}

// registryFlag names this node's registry, if it has one, at the end of a command. The default may be another cluster's registry.
func (r *request) registryFlag() string {
	_, port, _ := net.SplitHostPort(r.console.node.RegistryAddr())
	if port == "" {
		return ""
	}
	host, _, _ := net.SplitHostPort(r.console.node.ClientAddr())
	return " --registry " + quote(net.JoinHostPort(host, port))
}

// apply makes the change if it still has the preview that the user has seen.
func (f schemaPlanner) apply(r *request) (string, error) {
	c, err := f.current(r)
	if err != nil {
		return "", err
	}
	if c.Blocked != "" || seen(c.plan) != r.PostFormValue("seen") {
		return "", errChanged
	}
	if err := typed(r, c.Type); err != nil {
		return "", err
	}
	return c.next, r.callRegistry(c.request, new(any))
}

// schemaDeletion soft-deletes a subject or one version. If that has been done before, it deletes them permanently.
func schemaDeletion(g *client.Registry, form func(string) string) (schemaChange, error) {
	name, number := form("name"), form("version")
	c := schemaChange{title: "Delete a schema", request: registry.Request{Method: "DELETE", Path: "/subjects/" + url.PathEscape(name)}}
	c.plan = plan{
		Head: []string{"Version#", "Id#"}, Fields: [][2]string{{"name", name}, {"version", number}}, Type: name,
		Command: "chronik schema delete " + quote(name), Back: string(path("/schema", "name", name, "version", number)),
	}
	what := "Subject " + name
	versions := slices.Clone(g.Versions(name))
	if number != "" {
		what = "Version " + number + " of " + name
		versions = slices.DeleteFunc(versions, func(v *catalog.Version) bool { return fmt.Sprint(v.Version) != number })
		c.request.Path += "/versions/" + number
		c.Command += " " + number
	}
	if len(versions) == 0 {
		return c, notFound("%s does not exist", visible(what))
	}
	if live := catalog.Live(versions); len(live) > 0 {
		versions = live
		c.What = what + " will be soft-deleted. Records that use it stay readable."
		c.Button = "Delete"
		c.next = c.Back
		if len(live) == len(catalog.Live(g.Versions(name))) {
			c.Notes = lostSettings(g, name)
		}
	} else {
		c.What = what + " will be deleted permanently. Records that use it may become unreadable. That can't be undone."
		c.Button = "Delete permanently"
		c.Command += " --permanent --execute"
		c.request.Query = "permanent=true"
		c.next = "/schemas"
	}
	for _, v := range versions {
		c.Rows = append(c.Rows, []string{fmt.Sprint(v.Version), fmt.Sprint(v.ID)})
	}
	return c, nil
}

// lostSettings describes what the registry removes together with a subject's last live version.
func lostSettings(g *client.Registry, subject string) (notes []string) {
	if g.Settings(catalog.Config, subject) != nil {
		notes = append(notes, fmt.Sprintf("The subject's own config will be removed, so its compatibility will be reset from %s to the default, %s.",
			levelOf(g, subject), levelOf(g, catalog.ContextOf(subject))))
	}
	if g.Settings(catalog.Mode, subject) != nil {
		notes = append(notes, "The subject's mode will be reset to the default.")
	}
	return notes
}

// levelRules explains the compatibility levels.
var levelRules = map[string]string{
	"BACKWARD":            "A new version must be able to read the records of the latest one. Upgrade consumers first.",
	"BACKWARD_TRANSITIVE": "A new version must be able to read the records of all earlier ones. Upgrade consumers first.",
	"FORWARD":             "The latest version must be able to read the records of a new one. Upgrade producers first.",
	"FORWARD_TRANSITIVE":  "All earlier versions must be able to read the records of a new one. Upgrade producers first.",
	"FULL":                "A new version and the latest one must be able to read each other's records.",
	"FULL_TRANSITIVE":     "A new version and all earlier ones must be able to read each other's records.",
	"NONE":                "New versions are not checked, so they can break consumers.",
}

func compatibilityLevels() []string { return slices.Sorted(maps.Keys(levelRules)) }

// levelOf returns the compatibility level in force for a subject, or the global one for "".
func levelOf(g *client.Registry, subject string) string {
	return fmt.Sprint(g.InForce(catalog.Config, subject)[catalog.LevelField])
}

// compatibilityChange sets the level of a subject, or without a name the global one. The level "default" removes the
// subject's own config.
func compatibilityChange(g *client.Registry, form func(string) string) (schemaChange, error) {
	name, level := form("name"), form("level")
	c := schemaChange{title: "Set the compatibility", next: "/schemas"}
	c.request = registry.Request{Method: "PUT", Path: "/config", Body: catalog.Marshal(map[string]string{"compatibility": level})}
	c.plan = plan{Fields: [][2]string{{"name", name}, {"level", level}}, Button: "Change it", Command: "chronik schema compatibility"}
	if name != "" {
		if len(g.Versions(name)) == 0 {
			return c, notFound("there is no subject %q", visible(name))
		}
		c.request.Path += "/" + url.PathEscape(name)
		c.Command += " " + quote(name)
		c.next = string(path("/schema", "name", name))
	}
	c.Command += " --set " + strings.ToLower(level)
	if level == "default" && name != "" {
		level = levelOf(g, catalog.ContextOf(name))
		c.request = registry.Request{Method: "DELETE", Path: c.request.Path}
		c.Command = ""
		c.Notes = []string{"The subject's own config will be removed, so it will follow the default."}
		if g.Settings(catalog.Config, name) == nil {
			c.Blocked = "The subject already follows the default."
		}
	}
	if levelRules[level] == "" {
		return c, badRequest("the level must be one of %s", strings.Join(compatibilityLevels(), ", "))
	}
	c.What = fmt.Sprintf("The compatibility of %s will change from %s to %s.",
		cmp.Or(name, "all subjects without a level of their own"), levelOf(g, name), level)
	c.Notes = append(c.Notes, levelRules[level], "Existing versions are not checked again.")
	c.Back = c.next
	return c, nil
}
