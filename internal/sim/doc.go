// Package sim is a deterministic simulator. It tests clusters of one to seven nodes under faults, in
// one thread. The nodes run the real write-ahead log, Raft service, partitions, segments, controller,
// broker and group coordinator, on simulated disks, a simulated network and simulated time. A seed
// decides everything that is left to chance, so that the same seed gives the same run, to the last
// message.
//
// In a run, clients produce, fetch and delete while power fails, processes are killed, links break
// and disks stall. Then all faults end, and the responses to the clients are compared with the
// replicas' contents. The guarantees are labeled as in docs/reliability.md: every acknowledged record is
// readable at its offset (L), each offset has one value on every replica and high watermarks never
// go back (O), idempotent producers write no duplicates (X), the cluster makes progress after the
// faults (V), and no replica is fenced (R).
//
// A run that fails prints its seed. chronik sim --seed n --trace repeats it with its whole trace.
// chronik sim --from a --seeds n runs many seeds.
//
// The packages below this one, each of which may import those before it:
//
//	engine   machines, network and time, and the scheduler that runs nodes on them
//	checks   the model of a run, and its invariants
//	clients  producers, consumers, group members and administrators, over the Kafka protocol
//	faults   the faults and their schedule
//
// Only engine stands on its own. The others share their state: a Nemesis embeds the Load of
// clients, which embeds the Model of the checks, which embeds the Cluster. So a fault can look at
// anything, and the packages export many names to each other. Narrow interfaces between them would
// hide little and need more code.
//
// This package draws the settings of a run, puts the parts together, and runs seeds. In its tests a
// Script runs commands in place of a seed's clients and faults.
//
// The package uses these terms:
//   - To draw a value is to choose it with random numbers that the seed decides.
//   - A campaign is a series of runs with consecutive seeds. A violation is a failed check.
//   - Chaos is the phase of a run with faults. Healing ends all faults.
//   - A storm is a run in which the power of the whole cluster fails repeatedly.
//   - A busy run has producers that are faster than the disks, and almost no faults.
//   - An image is a node's view of the cluster metadata. The bucket is the cluster's object store.
//   - A cluster link copies the topics of another cluster, its source, into read-only topics called mirrors. Promoting a
//     mirror ends the copying and makes the topic writable.
package sim
