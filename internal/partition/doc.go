// Package partition implements a topic partition as the state machine of a Raft group. It validates
// produced batches, assigns offsets, deduplicates retries, appends committed batches to segments in
// Kafka's format, and serves them to consumers.
//
// # Terms
//
//   - A partition's log is its segments, which hold committed batches only (package segment).
//   - The write-ahead log holds the raft entries of all groups of a node (package wal). A replica's
//     checkpoint there is its state without the records (state.State), as of a raft index, and
//     the manifest of its files. A restart applies the entries after that index again.
//   - A snapshot mark is the record in the write-ahead log that replaces a replica's checkpoint and
//     entries by a snapshot of the leader's state (wal.KindInstall).
//   - A raft shard is the worker that drives Raft groups, and an applier the one that applies their committed entries
//     (package multiraft). Each serves many groups.
//   - The manifest lists a replica's segment files. A generation is a directory with one complete set of them.
//   - A step is one piece of background work, which a worker of the Manager runs.
//   - A command is a raft entry that changes the state in another way than by plain record batches (state.Command).
//   - A fenced replica takes no further part in its Raft group. An ineligible replica takes part but should not lead,
//     for example because some of its records are corrupt.
//   - A catch-up copies records from the leader's segments to a follower that is too far behind for the Raft log. It
//     fetches only the missing records (a delta) or all records (a full copy). The data is staged, which means durable
//     but invisible, until Raft installs the snapshot.
//   - The archive is a compact in-memory store for idle idempotent producers. The other producers are active.
//   - A marker is the control batch that ends a transaction. A transaction number is assigned by the transaction
//     coordinator and grows with each transaction of a producer, so that late requests can be recognized.
//   - The object list, or just list, names the objects in object storage that hold the partition's records.
//   - A restore imports records from object storage. Their source is called the partition's origin.
//   - A hold is a pause of writes during which a backup picks its point in time. A cut is the partition's offsets, open
//     transactions and share groups at that point.
//   - A recovery rebuilds a Raft group that has permanently lost its majority (takeover.go).
//   - A job is a record that a share group delivers in key order or after a delay. The delivery schedule is the
//     leader's list of unfinished jobs. A share.Mark is a range of offsets with their delivery state.
//
// # How a batch is written
//
//  1. Produce runs on the caller's goroutine. It checks the batch's form, size, CRC and every
//     record, makes the header agree with the records (admit.go), and enqueues a proposal.
//  2. Prepare runs on the leader's raft shard. It decides sequence, base offset, leader epoch and
//     append time. It decides against the applied state and the overlay, which holds the batches
//     that this leader has prepared in its term and not applied yet (state.Machine).
//  3. Apply runs on the applier of every replica, once the entry is committed. It carries out the
//     leader's decisions, and reads neither a clock nor a configuration. It appends the batches to
//     the segments, updates the producers, moves the high watermark, and wakes the fetches that
//     wait.
//  4. The Manager's steps (schedule.go) flush the segments in the background, once they have enough
//     records (dirty.go). Then they give the write-ahead log a checkpoint, so that its files can be recycled
//     (flush.go).
//
// # How a batch is read
//
//  1. Fetch runs on the caller's goroutine. It checks the client's leader epoch, and that this replica may serve
//     (package role).
//  2. It loads the log start, the last stable offset and the high watermark, and checks the fetch offset against
//     them. state.Offsets states their invariants.
//  3. It reads the segments, and for read_committed also the aborted transactions among the batches.
//  4. If there is too little to read, the caller registers a Waiter, which Apply wakes (wait.go).
//
// Old records may be in object storage only: see Tier. A mirror is a read-only partition into which a cluster link
// copies another cluster's records: see Mirror.
//
// # Packages below this one
//
//   - state: the applied state, the decisions of the leader, and the encoding of checkpoints and commands
//   - backlog: limits the proposals that have no outcome yet
//   - role: whether the replica serves as the leader, and if not, why
//   - appender: writes the batches of committed entries to the segments
//   - reader: checks clients' offsets and epochs, and reads the segments for them
//   - producers: the sequences and transactions of idempotent producers
//   - store: the partition's files, and which generation of them is in use
//   - catchup: sends records to replicas that lack them, and fetches them
//   - integrity: finds corrupt records, repairs them, and compares replicas
//
// They do not import this package. Those that need a partition declare an interface with the
// methods that they use (parts.go).
//
// # Files
//
// A partition's files are in <dir>/<topic>/<partition>.<log id>/<generation>/. The log id names the replica in the
// write-ahead log. There is one generation, except while a replica fetches a full copy: then a second directory, named
// by the snapshot's index, is filled and made durable beside the first. The replica's manifest names the generation in
// use, so the new generation replaces the old one at the moment at which the snapshot mark is durable.
//
// # Locks, in the order in which they are taken
//
//	store.Store (Acquire)       which generation is in use; held for reading while its files are used, never taken by the raft shard
//	store.Generation.Appending  appending to the segments: the applier, and a catch-up that fetches records ahead of it
//	state.Machine               applied state, overlay, leadership, share queues; never held over I/O
//	the locks in integrity and catchup, and those of the watchers and waiters
//	Manager.mu                  may be taken with any of the others held
//
// # Not obvious
//
// The segments may hold more than is applied: after a restart until the entries have been applied
// again, and while a catch-up fetches records. All of that is committed, so it is never truncated.
// Apply compares batches that are there already, and skips them. Clients see records below the high
// watermark only, which is the end offset of the applied batches.
package partition
