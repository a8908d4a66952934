// Package iceberg appends data files to Apache Iceberg tables of format version 2. It knows nothing of
// Kafka. Schemas and manifests are encoded by the root package of Apache's iceberg-go. That library's packages table and
// catalog must not be imported, because they link Amazon's SDK and would nearly double the program.
//
// An append has these steps:
//
//  1. Write a manifest and a manifest list under random names. No reader sees them yet.
//  2. Send one Change to the catalog. It has the snapshot, the schema, the properties and the expiry of old snapshots,
//     and it requires that the table is still as it was loaded.
//  3. Only after the catalog has confirmed the change, delete our manifests that no snapshot needs any longer.
//
// Data files are never deleted.
package iceberg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	apache "github.com/apache/iceberg-go"
)

// An error that matches none of these is transient, and nothing was committed.
var (
	// ErrNoTable means that the table or its namespace does not exist.
	ErrNoTable = errors.New("the table does not exist")
	// ErrConflict means that a request had no effect, because somebody else has created, changed or dropped the table.
	ErrConflict = errors.New("the table has changed")
	// ErrUnknown means that a request may have taken effect, or may still do so.
	ErrUnknown = errors.New("the outcome of the commit is unknown")
	// ErrRefused means that a request had no effect, and will keep failing until an operator intervenes.
	ErrRefused = errors.New("the request was refused")
)

// Refusal is like fmt.Errorf, and its result also matches ErrRefused.
func Refusal(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

type refusal struct{ error }

func (r refusal) Unwrap() []error { return []error{r.error, ErrRefused} }

// Catalog knows the current version of each table. A catalog and its tables serve one goroutine at a time.
type Catalog interface {
	// Load returns the current version of a table, or ErrNoTable.
	Load(ctx context.Context, name Name) (*Table, error)
	// Create creates a table, and its namespace if necessary. It assigns new field ids, and returns ErrConflict if the
	// table exists.
	Create(ctx context.Context, name Name, schema *apache.Schema, properties map[string]string,
		partitioning ...apache.PartitionField) (*Table, error)
	// Commit applies a change atomically to the current version of base, and returns the new version.
	Commit(ctx context.Context, base *Table, change Change) (*Table, error)
	// Address tells the catalog from others.
	Address() string
	// Clone returns a client of the same catalog that may be used at the same time as this one. It sends no request.
	Clone() Catalog
	// Close ends the idle connections. The catalog can still be used afterwards.
	Close()
}

// Files gives access to a table's files by their locations, such as s3://bucket/key.
type Files interface {
	// Get returns a whole file. A missing file is ErrRefused.
	Get(ctx context.Context, location string) ([]byte, error)
	// Put stores a file durably, and keeps no reference to data.
	Put(ctx context.Context, location string, data []byte) error
	// Delete removes a file, if it exists.
	Delete(ctx context.Context, location string) error
}

// Name identifies a table in a catalog.
type Name struct {
	Namespace []string // has at least one level
	Table     string
}

// ParseName parses a name such as shop.orders. Each part of the result is safe as an element of a path.
func ParseName(s string) (Name, error) {
	parts := strings.Split(s, ".")
	if len(parts) < 2 || slices.Contains(parts, "") {
		return Name{}, fmt.Errorf("%q is not a table name: write NAMESPACE.TABLE, such as shop.orders", s)
	}
	if strings.ContainsAny(s, `/\`) || strings.ContainsFunc(s, unicode.IsControl) || !utf8.ValidString(s) {
		return Name{}, fmt.Errorf("%q is not a table name: it must be text without slashes and control characters", s)
	}
	last := len(parts) - 1
	return Name{Namespace: parts[:last:last], Table: parts[last]}, nil
}

func (n Name) String() string { return strings.Join(n.Namespace, ".") + "." + n.Table }
