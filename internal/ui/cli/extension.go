package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/ui/client"
)

// Extension gives the usual flags, connection and output to a command in another package, which the server does not link.
// It is not safe for concurrent use.
type Extension struct {
	options options
	session *session
	schemas schemaSource
	updated time.Time                     // when the last complete read of the schemas' topic began
	missing map[client.SchemaID]time.Time // when the registry was last asked for each schema that it lacks
}

// Attach adds the connection flags and shell completion to a command that already has its subcommands.
func (e *Extension) Attach(cmd *cobra.Command) *cobra.Command {
	return completing(connected(cmd, &e.options))
}

// RegistryFlag adds --registry to a subcommand.
func (e *Extension) RegistryFlag(cmd *cobra.Command) {
	e.schemas.strict = true
	e.schemas.flag(cmd, &e.options)
}

// Connect must precede the methods below. The context ends at SIGINT or SIGTERM. done closes the connection.
func (e *Extension) Connect(cmd *cobra.Command) (_ *client.Cluster, ctx context.Context, done func(), err error) {
	if e.session, ctx, done, err = e.options.open(cmd, true); err != nil {
		return nil, nil, nil, err
	}
	return e.session.Cluster, ctx, done, nil
}

// Print prints v as JSON if --output asks for it, and otherwise calls text.
func (e *Extension) Print(v any, text func()) error { return e.session.print(v, text) }

// Table prints rows below their column names, which are separated by spaces.
func (e *Extension) Table(head string, rows [][]string) { e.session.table(head, rows) }

// Registry returns the value of --registry. If it is empty, schemas come from client.SchemasTopic.
func (e *Extension) Registry() string { return e.schemas.client.urls }

var (
	// ErrInvalidSchema means that a schema is registered, but can't be parsed.
	ErrInvalidSchema = errors.New("invalid schema")
	// ErrRegistryDenied means that the schema registry has rejected the user.
	ErrRegistryDenied = errors.New("the schema registry denies access")
)

// Schema returns the schema that a record names. It returns nil only if the registry lacked it at the time before or later.
// broker is the node that has sent the record.
func (e *Extension) Schema(ctx context.Context, id client.SchemaID, before time.Time, broker int32) (*schema.Schema, error) {
	if e.Registry() != "" {
		found, err := e.schemaAtRegistry(ctx, id, before)
		if r, ok := errors.AsType[*registryError](err); ok && (r.status == http.StatusUnauthorized || r.status == http.StatusForbidden) {
			err = fmt.Errorf("%w to schema %v: %w", ErrRegistryDenied, id, err)
		}
		return found, err
	}
	topic := &e.schemas.topic
	if !e.updated.After(before) { // Even a known id may have another schema after a restore.
		began := time.Now()
		if err := e.session.SyncRegistry(ctx, topic, broker); err != nil {
			return nil, err
		}
		e.updated = began
	}
	return markInvalid(topic.Parse(topic.Find(id)))
}

func (e *Extension) schemaAtRegistry(ctx context.Context, id client.SchemaID, before time.Time) (*schema.Schema, error) {
	if id.ID < 0 || e.missing[id].After(before) { // Some registries reject a request for a negative id.
		return nil, nil
	}
	began := time.Now()
	v, err := e.schemas.byID(ctx, id)
	if err != nil {
		return nil, err
	}
	if v == nil {
		if e.missing == nil || len(e.missing) >= maxKnown {
			e.missing = map[client.SchemaID]time.Time{}
		}
		e.missing[id] = began
		return nil, nil
	}
	var unreached error
	imports, err := catalog.Imports(v, func(subject string, version int32) (imported *catalog.Version, _ error) {
		imported, unreached = e.schemas.get(ctx, fmt.Sprintf("%s/versions/%d?deleted=true", subjectPath(subject), version))
		return imported, unreached
	})
	if unreached != nil {
		return nil, unreached
	}
	if err != nil {
		return markInvalid(nil, err)
	}
	return markInvalid(schema.ParseAs(v.Type(), v.Text, imports...))
}

func markInvalid(s *schema.Schema, err error) (*schema.Schema, error) {
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidSchema, err)
	}
	return s, nil
}
