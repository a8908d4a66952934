// Package record parses, validates and builds Kafka record batches of format v2 (KIP-98). Producers
// send batches, Raft replicates them, and segments store them. Nothing here does I/O, starts
// goroutines or keeps its arguments.
//
// The bytes come from the network and from disks. So every length is checked against the bytes that
// exist before it is used, and no memory is allocated just because a header asks for it.
//
// A marker is the control record that commits or aborts a transaction. A foreign batch comes from another cluster's
// log. The delete horizon is the time after which compaction may remove a batch's tombstones (KIP-534).
//
// The files:
//
//   - header.go: the fields of a batch's header; validate.go: whether a batch is whole, and has the
//     right CRC
//   - records.go: Records, which decodes the records of a batch
//   - inspect.go: Inspect, which only checks the records of a producer's batch. It has a parser of
//     its own, because it runs for each batch that is produced, and must neither allocate memory
//     nor hold a whole record.
//   - survey.go: Survey, which is Inspect with a look at the first bytes of each record
//   - outcomes.go: WithOutcomes, which finds the aborted batches of a fetch response
//   - build.go, edit.go, recompress.go, compact.go: make a batch, change its header, compress it
//     again, remove records
//   - codec.go: compression, with a file for each codec; memory.go: how much memory decompression
//     may take
package record
