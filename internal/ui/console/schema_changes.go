package console

import (
	"context"
	"encoding/json"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

var deleteSchemaForm = form[change.DeleteSchema]{
	title: "Delete a schema", nav: "Schemas", button: "Delete",
	parse: func(r *request) (change.DeleteSchema, error) {
		return change.ParseDeleteSchema(r.FormValue("name"), r.FormValue("version"), r.FormValue("permanent") == "true")
	},
	name: func(d change.DeleteSchema) string { return d.Subject },
	back: versionLink,
	next: func(d change.DeleteSchema) template.URL {
		if d.Permanent {
			return "/schemas"
		}
		return versionLink(d)
	},
}

func versionLink(d change.DeleteSchema) template.URL {
	return path("/schema", "name", d.Subject, "version", d.Version)
}

var compatibilityForm = form[change.SetCompatibility]{
	title: "Set the compatibility", nav: "Schemas", button: "Change it",
	parse: func(r *request) (change.SetCompatibility, error) {
		return change.ParseSetCompatibility(r.FormValue("name"), r.FormValue("level"))
	},
	back: func(s change.SetCompatibility) template.URL {
		if s.Subject == "" {
			return "/schemas"
		}
		return path("/schema", "name", s.Subject)
	},
}

// schemaAPI returns the user's connection to the registry. A refusal is a failure with the registry's status.
func (r *request) schemaAPI() client.SchemaAPI {
	call := func(ctx context.Context, method, target string, body, result any) error {
		req := registry.Request{Method: method}
		req.Path, req.Query, _ = strings.Cut(target, "?")
		if body != nil {
			req.Body = catalog.Marshal(body)
		}

		status, answer, err := r.console.node.AskRegistry(ctx, r.as(), req)
		if err != nil {
			return failure{http.StatusServiceUnavailable, err}
		}
		if status == http.StatusOK {
			return json.Unmarshal(answer, result)
		}

		refusal := &resolver.Error{Status: status}
		if err := json.Unmarshal(answer, refusal); err != nil {
			return failure{http.StatusBadGateway, err}
		}
		return failure{status, refusal}
	}
	return client.SchemaAPI{Call: call, Addr: r.console.registryAddr()}
}

// registryAddr returns the address at which clients reach this node's registry, or "" if it has none.
func (c *Console) registryAddr() string {
	_, port, _ := net.SplitHostPort(c.node.RegistryAddr())
	if port == "" {
		return ""
	}
	host, _, _ := net.SplitHostPort(c.node.ClientAddr())
	return net.JoinHostPort(host, port)
}

// levelOf returns the compatibility level in force for a subject, or the global one for "".
func levelOf(g *client.Registry, subject string) string {
	return fmt.Sprint(g.InForce(catalog.Config, subject)[catalog.LevelField])
}
