package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

// Every request looks its schemas and their imports up in the registry, with the client's identity, so that the
// registry enforces the ACLs. Only the work of parsing is shared between requests.

// callRegistry sends a request, and decodes the response into result.
func (x *exchange) callRegistry(ctx context.Context, req registry.Request, result any) error {
	const copies = 2 // the response, and the decoded version
	if err := x.workMemory.ensure(ctx, copies*max(len(req.Body), schema.MaxText/4)); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	status, body, err := x.g.cfg.Registry(limited, x.conn.who, req)
	if err != nil {
		return err
	}
	if status != http.StatusOK {
		return fromRegistry(status, body)
	}
	if err := x.workMemory.add(ctx, copies*len(body)); err != nil {
		return err
	}
	return json.Unmarshal(body, result)
}

// askRegistry sends a request whose response has the fields of a schema version.
func (x *exchange) askRegistry(req registry.Request) (*catalog.Version, error) {
	v := new(catalog.Version)
	if err := x.callRegistry(x.ctx, req, v); err != nil {
		return nil, err
	}
	return v, nil
}

// resolver returns the request's schema resolver. The transport translates all error responses for the client, so a
// missing schema is an error, and not a nil version.
func (x *exchange) resolver() resolver.Resolver {
	return resolver.Resolver{Get: func(ctx context.Context, target string, result any) error {
		path, query, _ := strings.Cut(target, "?")
		return x.callRegistry(ctx, registry.Request{Method: "GET", Path: path, Query: query}, result)
	}}
}

// fromRegistry translates an error response of the registry.
func fromRegistry(status int, body []byte) error {
	var said registry.Refusal
	_ = json.Unmarshal(body, &said) // The registry's errors all have this form.
	code := codeBadSchema
	switch {
	case status == http.StatusForbidden:
		code = codeForbidden
	case status == http.StatusNotFound:
		code = codeNoSchema
	case status >= http.StatusInternalServerError:
		code = http.StatusServiceUnavailable
	}
	return Refuse(code, "schema registry: %.2000s", said.Message)
}

// version looks up a schema's id or GUID.
func (x *exchange) version(id records.SchemaID) (*catalog.Version, error) {
	if id.GUID == "" {
		return x.resolver().ByID(x.ctx, int64(id.ID), id.Subject)
	}

	v, err := x.resolver().ByGUID(x.ctx, id.GUID)
	if err != nil || len(v.References) == 0 {
		return v, err
	}
	// Only a lookup by id tells in which context the references are.
	v, err = x.resolver().ByID(x.ctx, int64(v.ID), id.Subject)
	if err == nil && v.GUID != id.GUID {
		return nil, Refuse(codeNoSchema, "the schema %s has references, and is not in the context of the subject %s",
			id, id.Subject)
	}
	return v, err
}

// parseSchema returns the schema of a version. The request is charged for it even if it is cached, because the cache
// may drop it while the request runs.
func (x *exchange) parseSchema(v *catalog.Version) (*schema.Schema, error) {
	imports, invalid, err := x.resolver().Imports(x.ctx, v)
	if err != nil {
		return nil, err
	}
	if invalid != nil {
		return nil, unusableSchema(v, invalid)
	}
	size := int(schema.Memory(v.Type(), v.Text, imports...))
	if err := x.workMemory.add(x.ctx, size); err != nil {
		return nil, err
	}
	parsed, err := x.g.schemas.Parse(v.Type(), v.Text, imports...)
	if err != nil {
		return nil, unusableSchema(v, err)
	}
	return parsed, nil
}

func unusableSchema(v *catalog.Version, why error) error {
	return Refuse(codeBadSchema, "%s can't be used: %.1000v", schemaName(v.ID), why)
}

// schemaName names a schema in a message. The id is 0 if the schema is not registered yet.
func schemaName(id int32) string {
	if id == 0 {
		return "the schema"
	}
	return fmt.Sprint("the schema ", id)
}

// convert encodes or decodes a value within the memory budget. invalid is the error of the conversion itself. The
// capacity of the result stays reserved.
func (x *exchange) convert(value []byte, by func([]byte) ([]byte, error)) (out []byte, invalid, err error) {
	if x.ctx.Err() != nil {
		return nil, nil, errStopping
	}
	if err := x.workMemory.ensure(x.ctx, schema.ValueMemory(value)); err != nil {
		return nil, nil, err
	}
	out, err = x.workMemory.measure(x.ctx, func() (converted []byte) {
		converted, invalid = by(value)
		return converted
	})
	return out, invalid, err
}
