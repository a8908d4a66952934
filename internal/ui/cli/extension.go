package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/ui/client"
)

// Extension gives the usual flags, connection and output to a command in another package, which the server does not link.
// Only its method Schema is safe for concurrent use.
type Extension struct {
	options options
	session *session
	schemas schemaSource
	lookups schemaLookups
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
	e.session, ctx, done, err = e.options.open(cmd, true)
	if err != nil {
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
