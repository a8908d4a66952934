// Package extent manages extents: files that hold the records of high-throughput partitions. The
// write-ahead log appends the data of one Raft group's entries to an extent. The partition
// hard-links the same file as its next segment, so the records are written only once.
//
// An extent has one of these states, and its methods refuse calls that the state does not allow:
//
//	           Take             End              Release            Tidy
//	(ready) ─────────► writing ─────► ended ──────────────► released ─────► the log's name is gone
//	   ▲                                │                                        │
//	   │                                └─ TakeOver: the segment may append      │ the segment's name stays until
//	   └──────────────────────────── Reuse ◄─────────────────────────────────────┘ retention deletes the records
//
// In this package "the log" is the write-ahead log, and a block is the unit in which it writes a group commit. A name
// is a hard link. An old file is a deleted segment's file that is kept to be overwritten by a new extent.
//
// The methods' comments explain these rules, and refer to them by number:
//
//  1. Only the log appends, and only while the extent is being written.
//  2. End and Cut remove everything after the valid entries. A segment never truncates an extent
//     that the log has not released.
//  3. The log cuts off replaced entries only once a durable block states that the group commit with
//     them was durable. Otherwise a restart would look for these entries, not find them, and take
//     the group commit for an unfinished write.
//  4. A segment appends to an extent only once the extent has ended, and only if the segment has
//     all records in it.
//  5. The name in the log's directory is removed once the log needs none of the entries and no
//     follower is being sent any.
//  6. A deleted segment's file is written over only if it has no other name, and the kernel can't
//     be sending it any more. Its records expire if that takes too long (expiry.go).
//
// The names in the log's directory end in ".lane", because release e197422 called extents lanes. No
// extent outlives its process: at a restart the log copies the entries that it needs, and removes
// the names from its directory.
package extent
