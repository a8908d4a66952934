// Package segment stores the committed batches of one replica in log segments that Kafka's tools
// can read. docs/internals/segment-format.md describes the format.
//
// Any bytes of a log's files may be corrupted or lost. Readers still get either correct data or an
// error, and a corrupt block makes only its own offsets unreadable. Four rules guarantee that:
//
//  1. The manifest says which files exist (package manifest). The caller stores it in the replica's
//     checkpoint: see Log.Flush.
//  2. Every read is verified against a checksum in the segment index (package index).
//  3. A block is either intact or corrupt. A corrupt block is never searched for valid batches or
//     patched in place.
//  4. Compaction and repair write new files, which one manifest installs.
//
// A log is a sequence of segments. Only the last one may be active; the others are closed. A
// segment is made for its first offset, so an empty log has no file.
//
// Terms:
//   - A block is a run of consecutive batches that one checksum covers. The open block is the one that appends extend.
//   - A segment index is stored in pages, in a .seal file. It lists a mark for each block: the offset, byte position
//     and running checksum at a boundary between batches.
//   - A tail is the end of a segment that is in memory only, because it is too small to be worth a write.
//   - A row is a segment's entry in the manifest.
//   - A salvaged segment was already corrupt when package migrate indexed it (manifest.Salvage).
//   - An opaque batch is intact, but its records can't be decoded.
//   - A retired segment is no longer part of the log, but its files stay until a durable manifest omits it.
//   - A flagged segment is one in which corruption has been found (see Damage).
//   - An extent is a file that the write-ahead log fills with a busy partition's batches, and that this log hard-links
//     as a segment (package extent).
//   - Holes are gaps in the offsets, left by compaction. A pass is one run of compaction or of the scrubber, which
//     rereads the files in the background to verify their checksums.
//
// The files:
//
//   - log.go: the Log and its locks; segment.go: one segment and its files; open.go: startup
//   - append.go: appends and extents; roll.go: segment rolling; flush.go: checkpoints
//   - tail.go: the batches that are not written yet; writeback.go: their way to the disk
//   - reader.go: verified reads of batches; damage.go: the handling of a corrupt block or page
//   - read.go: fetches; span.go: zero-copy fetches; measure.go: the bytes available to a waiting fetch
//   - cursors.go: the positions of recent fetches; checked.go: the verified byte ranges
//   - lookup.go: lookups of timestamps and aborted transactions
//   - retention.go, scrub.go, clean.go, repair.go: the background work
//   - writer.go: the new files of compaction and repair
package segment
