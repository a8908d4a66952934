package icebergtest

import (
	"context"
	"errors"
	"maps"
	"slices"

	apache "github.com/apache/iceberg-go"

	"github.com/chronik-go/chronik/internal/table/iceberg"
)

// Table returns the current version of a table such as "shop.orders", or nil. Neither it nor the other methods in this
// file send requests, so they play another engine that no fault affects.
func (s *Server) Table(name string) *iceberg.Table {
	parsed, err := iceberg.ParseName(name)
	s.check(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tables[name] == nil {
		return nil
	}
	return &iceberg.Table{Name: parsed, Metadata: s.tables[name], Catalog: direct{s}, Files: direct{s}}
}

// Data returns the contents of a table's data files, if it exists.
func (s *Server) Data(name string) (contents [][]byte) {
	t := s.Table(name)
	if t == nil {
		return nil
	}
	files, err := t.DataFiles(context.Background())
	s.check(err)
	for _, f := range files {
		data, err := t.Files.Get(context.Background(), f.FilePath())
		s.check(err)
		contents = append(contents, data)
	}
	return contents
}

// Objects returns the locations of all files in the bucket.
func (s *Server) Objects() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.objects))
}

// Rollback makes an earlier snapshot the current one.
func (s *Server) Rollback(name string, snapshot int64) {
	s.Edit(name, func(m *iceberg.Metadata) {
		m.CurrentSnapshotID = snapshot
		m.Refs[iceberg.MainBranch] = iceberg.Ref{SnapshotID: snapshot, Type: "branch"}
		m.SnapshotLog = append(m.SnapshotLog, iceberg.SnapshotEntry{SnapshotID: snapshot, TimestampMS: m.LastUpdatedMS})
	})
}

// Maintain commits a snapshot with the same rows and only the standard summary, and expires all earlier ones.
func (s *Server) Maintain(name string) {
	t, err := s.Table(name).Append(context.Background(), iceberg.Append{Summary: map[string]string{"operation": "replace"}})
	if err != nil {
		s.check(err)
		return
	}
	expiry := iceberg.Update{Action: iceberg.RemoveSnapshots}
	for _, old := range t.Snapshots[:len(t.Snapshots)-1] {
		expiry.SnapshotIDs = append(expiry.SnapshotIDs, old.ID)
	}
	_, err = t.Catalog.Commit(context.Background(), t, iceberg.Change{Updates: []iceberg.Update{expiry}})
	s.check(err)
}

// Edit commits any change to a table's metadata. edit must not call the server.
func (s *Server) Edit(name string, edit func(*iceberg.Metadata)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, err := s.apply(name, iceberg.Change{})
	if err != nil {
		s.check(err)
		return
	}
	edit(next)
}

// Drop removes a table from the catalog.
func (s *Server) Drop(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tables, name)
}

// check fails the test without ending it, because interceptors run outside the test's goroutine.
func (s *Server) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Error(err)
	}
}

// direct is the iceberg.Catalog and iceberg.Files of the tables that Server.Table returns.
type direct struct{ s *Server }

func (d direct) Address() string { return "direct" }

func (d direct) Clone() iceberg.Catalog { return d }

func (d direct) Close() {}

func (d direct) Create(context.Context, iceberg.Name, *apache.Schema, map[string]string, ...apache.PartitionField) (*iceberg.Table, error) {
	return nil, errors.New("create tables through Server.Catalog")
}

func (d direct) Load(_ context.Context, name iceberg.Name) (*iceberg.Table, error) {
	if t := d.s.Table(name.String()); t != nil {
		return t, nil
	}
	return nil, iceberg.ErrNoTable
}

func (d direct) Commit(_ context.Context, base *iceberg.Table, change iceberg.Change) (*iceberg.Table, error) {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	next, err := d.s.apply(base.Name.String(), change)
	if err != nil {
		return nil, err
	}
	return &iceberg.Table{Name: base.Name, Metadata: next, Catalog: d, Files: d}, nil
}

func (d direct) Get(_ context.Context, location string) ([]byte, error) {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	data, exists := d.s.objects[location]
	if !exists {
		return nil, iceberg.Refusal("%s does not exist", location)
	}
	return data, nil
}

func (d direct) Put(_ context.Context, location string, data []byte) error {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	d.s.objects[location] = slices.Clone(data)
	return nil
}

func (d direct) Delete(_ context.Context, location string) error {
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	delete(d.s.objects, location)
	return nil
}
