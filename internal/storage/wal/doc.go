// Package wal is a node's write-ahead log. All Raft groups on the node share it, so that one fsync
// makes the entries, hard states and checkpoints of many groups durable.
//
// A group commit takes all queued writes, writes them with one vectored write, and makes them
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
//     item (Group.stage).
//  2. Step takes all queued items, and writes their records in one or more blocks (take, commit).
//     Before, it writes the data of busy groups to files of their own (placeEntries, place.go).
//  3. If one of the items asks for that, Step syncs the file (syncActive). Cached writes are synced
//     later, by StepBackground (caching.go).
//  4. Step records where the groups' entries are in the files (publish), and calls each Done.
//  5. If the log is near its size limit, Step frees the oldest files (reclaim).
//
// In this package a group is a Raft group, except in "group commit".
package wal
