// Package restcatalog is a client of Iceberg's REST catalog API. docs/tables.md lists its properties.
package restcatalog

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	apache "github.com/apache/iceberg-go"

	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/files"
)

// Catalog implements iceberg.Catalog. It is not safe for concurrent use, so each writer needs a Clone.
type Catalog struct {
	*client
	configured bool
	// files are by table name. All versions of a table share their connections and the newest credentials.
	files map[string]*files.Remote
}

// Open returns the catalog that a properties file describes, without sending a request.
func Open(file string) (*Catalog, error) {
	if strings.Contains(file, "://") {
		return nil, iceberg.Refusal("a catalog is named by a properties file: put its URL into a file, as uri=https://host/path")
	}
	p, err := readProperties(file)
	if err != nil {
		return nil, iceberg.Refusal("%s: %w", file, err)
	}
	c, err := newClient(p)
	if err != nil {
		return nil, iceberg.Refusal("%s: %w", file, err)
	}
	return &Catalog{client: c, files: map[string]*files.Remote{}}, nil
}

// Address implements iceberg.Catalog.
func (c *Catalog) Address() string {
	return c.user["uri"] + " " + c.user["warehouse"] + " " + c.user["prefix"]
}

// Clone implements iceberg.Catalog. Clones share the catalog's token and the wait for a Retry-After. The tokens and
// storage credentials that the catalog sends with a table stay with the clone that has loaded it.
func (c *Catalog) Clone() iceberg.Catalog {
	return &Catalog{client: c.clone(), files: map[string]*files.Remote{}}
}

// Close implements iceberg.Catalog.
func (c *Catalog) Close() {
	c.http.CloseIdleConnections()
	for _, f := range c.files {
		f.Close()
	}
}

// configure gets the catalog's configuration, unless it has it.
func (c *Catalog) configure(ctx context.Context) error {
	if c.configured {
		return nil
	}
	address := c.user.root() + "config"
	if warehouse := c.user["warehouse"]; warehouse != "" {
		address += "?warehouse=" + escape(warehouse)
	}
	var got struct{ Defaults, Overrides map[string]string }
	if err := c.call(ctx, address, nil, &got); err != nil {
		if status := statusOf(err); status/100 == 3 || status == http.StatusBadRequest || status == http.StatusNotFound {
			err = fmt.Errorf("%w: check uri and warehouse", err)
		}
		return fmt.Errorf("connecting to the catalog: %w", err)
	}
	dropLocal(got.Defaults)
	dropLocal(got.Overrides)
	merged := properties(files.Merge(got.Defaults, c.user, got.Overrides))
	// A catalog behind a TLS proxy may advertise its plain address, which must not get the token.
	downgrade := strings.HasPrefix(strings.ToLower(c.user["uri"]), "https:") && !strings.HasPrefix(merged["uri"], "https:")
	if downgrade || !isURL(merged["uri"]) {
		merged["uri"] = c.user["uri"]
	}
	c.merged = merged
	c.configured = true
	return nil
}

// tableResponse is the response to loading, creating or changing a table.
type tableResponse struct {
	Metadata    *iceberg.Metadata  `json:"metadata"`
	Config      map[string]string  `json:"config"`
	Credentials []files.Credential `json:"storage-credentials"`
}

func (c *Catalog) callForTable(ctx context.Context, address string, in any) (got tableResponse, err error) {
	if err = c.call(ctx, address, in, &got); err == nil && got.Metadata == nil {
		err = uncertain{iceberg.Refusal("the catalog's response has no table metadata: check uri")}
	}
	return got, err
}

func (c *Catalog) tableURL(name iceberg.Name) string {
	return c.merged.tablesURL(name.Namespace) + "/" + escape(name.Table)
}

// Load implements iceberg.Catalog.
func (c *Catalog) Load(ctx context.Context, name iceberg.Name) (*iceberg.Table, error) {
	if err := c.configure(ctx); err != nil {
		return nil, err
	}
	got, err := c.callForTable(ctx, c.tableURL(name), nil)
	if statusOf(err) == http.StatusNotFound {
		err = iceberg.ErrNoTable
	}
	if err != nil {
		return nil, fmt.Errorf("loading table %s: %w", name, err)
	}
	return c.table(name, got), nil
}

// Create implements iceberg.Catalog. It tries the table first, because the user may lack the right to create namespaces.
func (c *Catalog) Create(ctx context.Context, name iceberg.Name, schema *apache.Schema, properties map[string]string,
	partitioning ...apache.PartitionField) (*iceberg.Table, error) {
	if err := c.configure(ctx); err != nil {
		return nil, err
	}
	defaults := map[string]string{"write.metadata.delete-after-commit.enabled": "true"}
	request := map[string]any{
		"name":         name.Table,
		"schema":       schema,
		"stage-create": false,
		"properties":   files.Merge(defaults, c.merged.below("table-default."), properties, map[string]string{"format-version": "2"}),
	}
	if len(partitioning) > 0 {
		request["partition-spec"] = apache.NewPartitionSpec(partitioning...)
	}
	if root := c.user["table-root"]; root != "" {
		request["location"] = strings.TrimRight(root, "/") + "/" + strings.Join(name.Namespace, "/") + "/" + name.Table
	}
	address := c.merged.tablesURL(name.Namespace)
	got, err := c.callForTable(ctx, address, request)
	if statusOf(err) == http.StatusNotFound {
		if err := c.createNamespace(ctx, name.Namespace); err != nil {
			return nil, fmt.Errorf("creating the namespace of table %s: %w", name, err)
		}
		got, err = c.callForTable(ctx, address, request)
	}
	if err != nil {
		return nil, fmt.Errorf("creating table %s: %w", name, outcome(err))
	}
	return c.table(name, got), nil
}

// createNamespace creates a namespace and its parents. A refusal counts only for the last level, since a parent may
// exist and belong to somebody else.
func (c *Catalog) createNamespace(ctx context.Context, levels []string) (err error) {
	for i := range levels {
		err = c.call(ctx, c.merged.namespacesURL(), map[string]any{"namespace": levels[:i+1], "properties": struct{}{}}, nil)
		if err != nil && !errors.Is(err, iceberg.ErrRefused) {
			return err
		}
	}
	if statusOf(err) == http.StatusConflict {
		return nil
	}
	return err
}

// Commit implements iceberg.Catalog.
func (c *Catalog) Commit(ctx context.Context, base *iceberg.Table, change iceberg.Change) (*iceberg.Table, error) {
	got, err := c.callForTable(ctx, c.tableURL(base.Name), change)
	if err != nil {
		return nil, fmt.Errorf("committing to table %s: %w", base.Name, outcome(err))
	}
	return &iceberg.Table{Name: base.Name, Metadata: got.Metadata, Catalog: c, Files: base.Files}, nil
}

// table returns the table of a response, and takes over the response's credentials.
func (c *Catalog) table(name iceberg.Name, got tableResponse) *iceberg.Table {
	remote := c.files[name.String()]
	if remote == nil {
		remote = &files.Remote{Renew: func(ctx context.Context) error {
			_, err := c.Load(ctx, name)
			if errors.Is(err, iceberg.ErrNoTable) {
				return fmt.Errorf("%w: it was dropped", iceberg.ErrConflict)
			}
			return err
		}}
		c.files[name.String()] = remote
	}
	c.tableTokens[c.tableURL(name)] = got.Config["token"]
	dropLocal(got.Config)
	for _, credential := range got.Credentials {
		dropLocal(credential.Config)
	}
	remote.Access = files.Access{Properties: files.Merge(c.merged, got.Config), Vended: got.Credentials}
	return &iceberg.Table{Name: name, Metadata: got.Metadata, Catalog: c, Files: remote}
}
