// Package txn implements the transaction coordinator. For each transactional id it tracks the
// producer, the partitions in the ongoing transaction, and the decision to commit or abort.
//
// A transactional id belongs to one partition of __transaction_state, and the node that leads this
// partition coordinates it. Package coord loads the partition, calls the id's shard for each
// request, and drops the shard when the leadership ends. The records have Kafka's format.
//
// A transaction goes through these states, each of which is written before any client or partition
// learns of it:
//
//	Empty ─┐                        ┌─ PrepareCommit ─ CompleteCommit ─┐
//	       ├─ (partitions) Ongoing ─┤                                  ├─ and again
//	       │                        └─ PrepareAbort ── CompleteAbort ──┤
//	       └───────────────────────────────────────────────────────────┘
//
// The decision in a Prepare state is final. The coordinator then sends a marker to every partition in
// the transaction and retries until each has it. After a failover, the new coordinator resumes this.
// Partitions deduplicate markers (package partition).
//
// Each new producer instance bumps the epoch, which fences the previous instance. A transaction
// timeout also bumps it, but the producer can recover: it aborts (version 2), or calls InitProducerId
// with its old epoch. With transaction version 2 (KIP-890), the epoch is bumped at the end of every
// transaction.
//
// While a transaction is completing, its producer's next request is held for up to holdTime. Kafka rejects such a
// request, which makes clients back off or fail permanently.
//
// No number of unused ids or open transactions affects an id that exists, and new ids are admitted in the same way before
// and after a failover. To that end the log is the store, and memory has only:
//
//   - an index from each id to its latest record (index.go), which is the only thing that can fill up (budget.go);
//   - a timer for each open transaction (open.go), and the markers that are not written yet (markers.go);
//   - a cache of ids (cache.go). A request for another id waits until its record is read back.
//
// Lists, expiry and recoveries scan the log (scan.go).
//
// A marker is the control record that commits or aborts a transaction in a partition. A transaction's number is its
// start time in ms, made unique for its transactional id. A recovery restarts a partition that has lost the majority of
// its replicas, and may lose its latest records. A transaction is torn if a recovery aborts it in one partition
// although it may be committed in others.
package txn
