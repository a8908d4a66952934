// Package command has chronik table. It is apart from package cli, so that the server does not link Iceberg and Parquet.
package command

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/dircatalog"
	"github.com/chronik-go/chronik/internal/table/iceberg/restcatalog"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// options are the flags of all subcommands.
type options struct {
	connection session.Options
	registry   session.RegistryClient
	catalog    string
	dir        string

	session *session.Session // nil until connect
}

// New returns the command chronik table.
func New() *cobra.Command {
	o := &options{}
	o.registry.Options = &o.connection
	cmd := &cobra.Command{Use: "table", Short: "Write topics to Apache Iceberg tables", GroupID: session.TopicCommands}
	f := cmd.PersistentFlags()
	f.StringVar(&o.catalog, "catalog", "", "a properties `file` that names an Iceberg REST catalog, with uri, warehouse and credentials")
	f.StringVar(&o.dir, "dir", "", "keep tables in this local `directory`, without a catalog server")
	_ = cmd.MarkPersistentFlagDirname("dir") // The flag exists.
	cmd.AddCommand(writeCommand(o), writeAllCommand(o), statusCommand(o))
	return session.AddCompletion(session.AddFlags(cmd, &o.connection))
}

// connect opens o.session. The context ends at SIGINT or SIGTERM. done closes the connection.
func (o *options) connect(cmd *cobra.Command) (_ *client.Cluster, ctx context.Context, done func(), err error) {
	o.session, ctx, done, err = o.connection.Open(cmd, true)
	if err != nil {
		return nil, nil, nil, err
	}
	return o.session.Cluster, ctx, done, nil
}

// open parses a table's name, and returns its catalog, which the caller closes. It sends no request.
func (o *options) open(table string) (catalog iceberg.Catalog, name iceberg.Name, err error) {
	name, err = iceberg.ParseName(table)
	switch {
	case err != nil:
	case (o.catalog == "") == (o.dir == ""):
		err = errors.New("give either --catalog FILE for an Iceberg REST catalog, or --dir DIRECTORY for local tables")
	case o.dir != "":
		catalog, err = dircatalog.Open(o.dir)
	default:
		catalog, err = restcatalog.Open(o.catalog)
	}
	return catalog, name, err
}
