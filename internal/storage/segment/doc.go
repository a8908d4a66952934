// Package segment stores the committed batches of one replica, in files that Kafka's tools read.
// docs/internals/segment-format.md describes them.
//
// Any bytes of a log's files may change or vanish: readers get the right answer or an error, and a
// damaged block costs only its own offsets. Four rules give that:
//
//  1. The manifest says which files exist (package manifest). The caller stores it in the replica's
//     checkpoint: see Log.Flush.
//  2. Every read is checked against a sum that is kept elsewhere (package seal).
//  3. A block is sound or damaged. Nothing searches or mends one.
//  4. Compaction and repair write new files, which one manifest installs.
//
// A log is a sequence of segments. Only the last one may be active; the others are closed. A
// segment is made for its first offset, so an empty log has no file.
//
// The files:
//
//   - log.go: the Log and its locks; segment.go: one segment and its files; open.go: the start
//   - append.go: appends, extents and the end of a segment; flush.go: checkpoints
//   - reader.go: the one reader of batches; damage.go: its reaction to a bad block or page
//   - read.go: fetches; cursors.go: what they remember; lookup.go: timestamps and aborts
//   - retention.go, scrub.go, clean.go, repair.go: the background work
//   - writer.go: the new files of compaction and repair
//   - unsealed.go: the segments of older releases, until they have seals
package segment
