// Package wal is a node's write-ahead log. All Raft groups on the node share it, so that one fsync
// makes the entries, hard states and checkpoints of many groups durable.
//
// A group commit takes the queued writes, writes them with one vectored write, and makes them
// durable with one fdatasync. The files are filled with zeros ahead of the writes, and recycled.
// docs/internals/wal-format.md describes the bytes, and how recovery tells corruption from an
// unfinished write.
//
// Two step functions do the work. Step writes. StepBackground prepares the next file, recycles old
// ones, and reads entries ahead (Prefetch). Start runs each in a goroutine; a simulator calls them
// itself from one thread. If StepBackground is never called, the log is still correct, but writes
// wait until their files are created, and Prefetch does not complete.
//
// A write goes through these steps:
//
//  1. Append adds it to the memory of its group, where readers find it at once, and queues it as an
//     item (stage.go), with the checksums of its entries (digest.go).
//  2. Step takes the queued items, and writes their records in one or more blocks (commit.go, block.go).
//     Before, it writes the data of busy groups to files of their own (placeEntries, place.go). If the disk is
//     saturated, some groups wait for a later Step (turns.go).
//  3. If one of the items asks for that, Step syncs the file (syncActive). Cached writes are synced
//     later, by StepBackground (caching.go).
//  4. Step records where the groups' entries are in the files (publish), and calls each Done.
//  5. If the log is near its size limit, Step frees the oldest files (reclaim). It also frees those that
//     may hold deleted records and have expired (expiry.go, wipe.go).
//
// Terms:
//   - A group is a Raft group, except in "group commit".
//   - A record is the log's unit of storage, such as a Raft entry or a hard state (see Kind). It is not a Kafka record.
//   - A block holds the records of a group commit: a fixed header (the frame), the records' headers (the directory),
//     and their bodies. The frame states how far the log was durable, and which is the oldest file that it still needs.
//   - The writer is the caller of Step, and the active file is the file that it appends to.
//   - A write is staged once Append has added it to its group's memory.
//   - A checkpoint is the durable state of a group's state machine at a Raft index, from which a restart begins.
//   - A group's live records are those that a restart needs: its latest checkpoint and hard state, and the entries
//     above the checkpoint. The group pins the oldest file with such a record, so that file can't be freed.
//   - To carry a group forward is to copy its live records to the end of the log, which unpins the old file.
//   - An extent is a separate file for the entry data of one high-throughput ("busy") group, and becomes a log segment
//     (package extent). An entry is placed if its data is in an extent.
//   - A cached write is acknowledged once it is in the page cache, before it is synced. A group's mark is a term,
//     stored with its hard state, in which the group may have such unsynced writes.
//   - The anchor is a small file beside the log that records how far the log is durable.
//   - An unfinished (torn) write is a block at the end of the log that a crash has left incomplete.
package wal
