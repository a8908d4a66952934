// Package segment stores the committed record batches of one partition in Kafka's on-disk format,
// so that Kafka's tools read it.
//
// A log is a sequence of segments. Each has a .log file of whole batches, a sparse offset index
// (.index) and a time index (.timeindex); where transactions were aborted, also a list of them
// (.txnindex). Committed batches are appended in order. Raft never truncates the log; only recovery
// does, at the last sound batch. Old segments are deleted from the front, and compaction rewrites
// segments without the records that newer ones replace. docs/internals/segment-format.md describes
// the files.
//
// Terms:
//
//   - The last segment is active: batches are appended to it. The others are sealed.
//   - The log is flushed up to an offset if everything below is on disk. The recovery point says so
//     after a restart.
//   - Compaction leaves gaps between batches. The offset below which gaps are allowed is called
//     holes. A gap above it is damage.
//   - A batch's header states the largest timestamp of its records. Some producers state a wrong
//     one, and older releases stored it unchecked. A time index is exact if it has the timestamps
//     of the records.
//
// The files:
//
//   - log.go: the Log and its locks; segment.go: one segment in memory; errors.go;
//     names.go: file names
//   - append.go: how batches are appended; roll.go: when a segment ends and the next one begins
//   - flush.go: how appended batches become durable; recoverypoint.go: the file that says up to
//     where they are
//   - extent.go: segments in files that the write-ahead log has written; cuttail.go: removes
//     batches that were not committed
//   - retention.go: which segments are old enough, and how they are deleted
//   - read.go: reads by offset; times.go: lookups by timestamp; index.go and reindex.go: the
//     indexes that both use; epochs.go: where each leader epoch begins
//   - walk.go: reads the headers of a segment's batches; batchfile.go: reads whole batches, checks
//     their CRCs, and finds the next sound batch behind damage; batchreader.go: reads whole batches
//     for compaction, and ends at damage
//   - batchtimes.go, timecheck.go: the handling of batches whose headers state wrong timestamps
//   - open.go: opening a log; plan.go: the handling of the files that a crash has left;
//     checkpoints.go: reading the small files; recover*.go: where the log ends
//   - cleanable.go: the segments that compaction may rewrite; clean.go: the log as package compact
//     sees it; cleanfile.go: how a compacted file replaces the old ones; cleanpoint.go: the stored
//     state of compaction
//   - aborted.go: which transactions were aborted; txnindex.go: the files that say so
//   - scrub.go: reads everything again and looks for damage; rebuild.go: replaces a damaged segment
//   - confirm.go: checks bytes without a checksum before they decide anything
//   - badpage.go: reads that the disk refuses
//   - verify*.go: the offline check of a directory
//   - shared.go: the state that all logs of a node share; package files has their open files
package segment
