// Package dircatalog is an Iceberg catalog in a local directory, with the layout of Iceberg's file system tables. The
// table shop.orders is DIR/shop/orders, and its current version is the file metadata/vN.metadata.json with the highest N.
// A commit creates the next file with a hard link, which fails if another writer was first.
package dircatalog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	apache "github.com/apache/iceberg-go"

	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/iceberg/files"
)

// Catalog implements iceberg.Catalog.
type Catalog struct{ dir string }

// Open returns the catalog in a directory. The directory is created with its first table.
func Open(dir string) (*Catalog, error) {
	if dir == "" || strings.Contains(dir, "://") {
		return nil, iceberg.Refusal("the directory must be a local path, such as ./lake: tables in object storage need a REST catalog")
	}
	absolute, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(absolute); err == nil && !info.IsDir() {
		return nil, iceberg.Refusal("%s is not a directory", dir)
	}
	return &Catalog{dir: absolute}, nil
}

// Address implements iceberg.Catalog.
func (c *Catalog) Address() string { return c.dir }

// Clone implements iceberg.Catalog. A Catalog has no state.
func (c *Catalog) Clone() iceberg.Catalog { return c }

// Close implements iceberg.Catalog.
func (c *Catalog) Close() {}

func (c *Catalog) path(name iceberg.Name) string {
	return filepath.Join(c.dir, filepath.Join(name.Namespace...), name.Table)
}

func (c *Catalog) versions(name iceberg.Name) versions {
	return versions(filepath.Join(c.path(name), "metadata"))
}

// Load implements iceberg.Catalog. It also repairs the version hint, which is behind after a writer's crash.
func (c *Catalog) Load(_ context.Context, name iceberg.Name) (*iceberg.Table, error) {
	v := c.versions(name)
	m, _, err := v.read()
	if err != nil {
		return nil, err
	}
	_ = v.updateHint() // A user who may only read can still load the table.
	return c.table(name, m), nil
}

// Create implements iceberg.Catalog.
func (c *Catalog) Create(_ context.Context, name iceberg.Name, schema *apache.Schema, properties map[string]string,
	partitioning ...apache.PartitionField) (*iceberg.Table, error) {
	v := c.versions(name)
	switch _, err := v.newest(); {
	case err == nil:
		return nil, fmt.Errorf("%w: %s exists", iceberg.ErrConflict, name)
	case !errors.Is(err, iceberg.ErrNoTable):
		return nil, err
	}
	// Engines disagree on whether a file: URL is escaped, and all of them take a plain path.
	m, err := iceberg.NewMetadata(filepath.ToSlash(c.path(name)), schema, properties, partitioning...)
	if err != nil {
		return nil, iceberg.Refusal("creating table %s: %w", name, err)
	}
	if err := v.create(1, m); err != nil {
		return nil, err
	}
	return c.table(name, m), nil
}

// defaultPrevious is the number of earlier metadata files that stay. Each has the whole history of snapshots.
const defaultPrevious = 10

// Commit implements iceberg.Catalog.
func (c *Catalog) Commit(_ context.Context, base *iceberg.Table, change iceberg.Change) (*iceberg.Table, error) {
	v := c.versions(base.Name)
	current, n, err := v.read()
	if errors.Is(err, iceberg.ErrNoTable) {
		return nil, fmt.Errorf("%w: it was deleted or moved", iceberg.ErrConflict)
	}
	if err != nil {
		return nil, err
	}
	next, err := current.Apply(change)
	if err != nil {
		return nil, err
	}
	previous, err := next.Number("write.metadata.previous-versions-max", defaultPrevious)
	if err != nil {
		return nil, err
	}
	previous = max(previous, 1)
	next.MetadataLog = append(next.MetadataLog, iceberg.MetadataEntry{File: filepath.ToSlash(v.file(n)), TimestampMS: current.LastUpdatedMS})
	next.MetadataLog = next.MetadataLog[max(int64(len(next.MetadataLog))-previous, 0):]
	if err := v.create(n+1, next); err != nil {
		return nil, err
	}
	if next.Enabled("write.metadata.delete-after-commit.enabled") {
		v.deleteUpTo(n - previous)
	}
	return c.table(base.Name, next), nil
}

func (c *Catalog) table(name iceberg.Name, m *iceberg.Metadata) *iceberg.Table {
	t := &iceberg.Table{Name: name, Metadata: m, Catalog: c, Files: files.Local{}}
	if !isAt(m.Location, c.path(name)) {
		t.ReadOnly = iceberg.Refusal("the table in %s was moved or copied from %s, and Iceberg's files contain absolute paths: "+
			"move it back, make the old path a symbolic link to it, or write a new table", c.path(name), m.Location)
	}
	return t
}

// isAt reports whether a location leads to a directory.
func isAt(location, dir string) bool {
	path, err := files.LocalPath(location)
	if err != nil {
		return false
	}
	recorded, err := os.Stat(path)
	if err != nil {
		return false
	}
	actual, err := os.Stat(dir)
	return err == nil && os.SameFile(recorded, actual)
}
