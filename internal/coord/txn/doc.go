// Package txn is the coordinator of transactions: which producer has a transactional id, which
// partitions belong to its ongoing transaction, and how that ends.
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
// The decision of a Prepare state never changes. The coordinator then sends a marker to every
// partition of the transaction, again and again until each has it, and a new coordinator goes on
// with that. A partition takes each marker once, however often it comes (package partition).
//
// A producer is fenced by its epoch, which every new instance raises. The timeout of a transaction
// raises it too, but then the producer can go on: it aborts (version 2), or asks for its new epoch
// (InitProducerId with the old one). Producers of transaction version 2 (KIP-890) get a new epoch
// with the end of each transaction.
//
// While a transaction ends, the next request of its producer waits, for holdTime at most. Kafka
// refuses it, and clients then sleep, or fail for good.
package txn
