package iceberg

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	apache "github.com/apache/iceberg-go"
)

// writeManifests writes the manifest list of a new snapshot, and a manifest if the snapshot adds files.
func (t *Table) writeManifests(ctx context.Context, s *Snapshot, schema *apache.Schema, files []apache.DataFile) error {
	list, err := t.manifests(ctx, t.Current())
	if err != nil {
		return err
	}
	// A manifest that only records the removal of files matters only to the snapshot that has removed them.
	list = slices.DeleteFunc(list, func(m apache.ManifestFile) bool {
		return m.DeletedDataFiles() > 0 && !m.HasAddedFiles() && !m.HasExistingFiles()
	})
	if len(files) > 0 {
		merged, err := t.toMerge(list)
		if err != nil {
			return err
		}
		list = slices.DeleteFunc(list, func(m apache.ManifestFile) bool { return slices.Contains(merged, m) })

		manifest, err := t.writeManifest(ctx, s.ID, schema, merged, files)
		if err != nil {
			return err
		}
		list = slices.Insert(list, 0, manifest)
	}
	for i, m := range list {
		list[i] = withEmptyBounds(m)
	}

	var out bytes.Buffer
	if err := apache.WriteManifestList(formatVersion, &out, s.ID, s.ParentID, &s.SequenceNumber, 0, list); err != nil {
		return Refusal("encoding a manifest list: %w", err)
	}
	return t.Files.Put(ctx, s.ManifestList, out.Bytes())
}

// withEmptyBounds keeps an empty string as the bound of a partition field. The library makes it a nil slice, and encodes
// that as null. Engines would conclude that the field is always null, and skip the whole manifest.
func withEmptyBounds(m apache.ManifestFile) apache.ManifestFile {
	summaries := m.Partitions()
	changed := false
	for _, summary := range summaries {
		for _, bound := range []*[]byte{summary.LowerBound, summary.UpperBound} {
			if bound != nil && *bound == nil {
				*bound = []byte{}
				changed = true
			}
		}
	}
	if !changed {
		return m
	}

	return apache.NewManifestFile(m.Version(), m.FilePath(), m.Length(), m.PartitionSpecID(), m.SnapshotID()).
		Content(m.ManifestContent()).SequenceNum(m.SequenceNum(), m.MinSequenceNum()).KeyMetadata(m.KeyMetadata()).
		AddedFiles(m.AddedDataFiles()).ExistingFiles(m.ExistingDataFiles()).DeletedFiles(m.DeletedDataFiles()).
		AddedRows(m.AddedRows()).ExistingRows(m.ExistingRows()).DeletedRows(m.DeletedRows()).
		Partitions(summaries).Build()
}

// writeManifest writes a manifest with the files of merged, which may be nil, and new files. The old files keep their
// sequence numbers, because these decide which delete files apply to them.
func (t *Table) writeManifest(
	ctx context.Context, snapshot int64, schema *apache.Schema, merged []apache.ManifestFile, files []apache.DataFile,
) (apache.ManifestFile, error) {
	spec, err := t.manifestSpec()
	if err != nil {
		return nil, err
	}

	var out bytes.Buffer
	w, err := apache.NewManifestWriter(formatVersion, &out, spec, schema, snapshot)
	if err != nil {
		return nil, Refusal("encoding a manifest: %w", err)
	}
	for _, m := range slices.Backward(merged) {
		if err := t.eachLive(ctx, m, w.Existing); err != nil {
			return nil, err
		}
	}
	for _, f := range files {
		if err := w.Add(apache.NewManifestEntry(apache.EntryStatusADDED, &snapshot, nil, nil, f)); err != nil {
			return nil, Refusal("encoding a manifest: %w", err)
		}
	}
	if err := w.Close(); err != nil {
		return nil, Refusal("encoding a manifest: %w", err)
	}
	manifest, err := withDecimalScales(out.Bytes())
	if err != nil {
		return nil, Refusal("encoding a manifest: %w", err)
	}

	location := t.newLocation("metadata", "-m0.avro")
	if err := t.Files.Put(ctx, location, manifest); err != nil {
		return nil, err
	}
	return w.ToManifestFile(location, int64(len(manifest)))
}

// manifests returns the manifest list of a snapshot, which may be nil.
func (t *Table) manifests(ctx context.Context, s *Snapshot) ([]apache.ManifestFile, error) {
	if s == nil {
		return nil, nil
	}
	data, err := t.Files.Get(ctx, s.ManifestList)
	if err != nil {
		return nil, err
	}
	list, err := apache.ReadManifestList(bytes.NewReader(data))
	if err != nil {
		return nil, unreadable(s.ManifestList, err)
	}
	if err := checkTotals(list, s.Summary); err != nil {
		return nil, unreadable(s.ManifestList, err)
	}
	return list, nil
}

// checkTotals compares a manifest list with its snapshot's summary. An Avro file that ends between two blocks looks
// intact, and a commit on top of it would drop files for good. Rows are not compared, because engines differ in whether
// they count deleted ones.
//
// Only missing files are an error. Some engines count too few, as pyiceberg 0.9 does after a deletion, and all later
// snapshots inherit their totals.
func checkTotals(list []apache.ManifestFile, summary map[string]string) error {
	files := map[apache.ManifestContent]int64{}
	for _, m := range list {
		if m.AddedDataFiles() < 0 || m.ExistingDataFiles() < 0 {
			return nil // A list of format version 1 may lack the counts.
		}
		files[m.ManifestContent()] += int64(m.AddedDataFiles() + m.ExistingDataFiles())
	}

	total, err := strconv.ParseInt(summary["total-data-files"], 10, 64)
	if listed := files[apache.ManifestContentData]; err == nil && listed < total {
		return fmt.Errorf("it lists %d data files, but its snapshot has %d", listed, total)
	}

	total, err = strconv.ParseInt(summary["total-delete-files"], 10, 64)
	if listed := files[apache.ManifestContentDeletes]; err == nil && listed < total {
		return fmt.Errorf("it lists %d delete files, but its snapshot has %d", listed, total)
	}
	return nil
}

// eachLive visits the entries of a manifest whose files belong to the table. It decodes one entry at a time.
func (t *Table) eachLive(ctx context.Context, m apache.ManifestFile, visit func(apache.ManifestEntry) error) error {
	data, err := t.Files.Get(ctx, m.FilePath())
	if err != nil {
		return err
	}
	if int64(len(data)) < m.Length() { // An Avro file that ends between two blocks looks intact.
		return unreadable(m.FilePath(), io.ErrUnexpectedEOF)
	}
	r, err := apache.NewManifestReader(m, bytes.NewReader(data))
	if err != nil {
		return unreadable(m.FilePath(), err)
	}
	defer r.Close()
	for {
		entry, err := r.ReadEntry()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && entry.Status() != apache.EntryStatusDELETED {
			err = visit(entry)
		}
		if err != nil {
			return unreadable(m.FilePath(), err)
		}
	}
}

func unreadable(location string, err error) error {
	return Refusal("%s can't be read (%w): restore the file, or roll the table back to an earlier snapshot", location, err)
}

// CheckFiles reads the current manifest list, if there is one. That reveals wrong credentials before the first append.
func (t *Table) CheckFiles(ctx context.Context) error {
	_, err := t.manifests(ctx, t.Current())
	return t.confirmRefusal(ctx, err)
}

// DataFiles returns the data files of the current snapshot.
func (t *Table) DataFiles(ctx context.Context) (files []apache.DataFile, err error) {
	list, err := t.manifests(ctx, t.Current())
	if err != nil {
		return nil, err
	}
	for _, m := range slices.Backward(list) {
		if m.ManifestContent() != apache.ManifestContentData {
			continue
		}
		err := t.eachLive(ctx, m, func(entry apache.ManifestEntry) error {
			files = append(files, entry.DataFile())
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}
