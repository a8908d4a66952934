// Package engine runs a cluster on simulated machines, in one thread. It has their disks, clocks,
// network and power, and the scheduler that runs the workers of all processes, in an order that a
// seed decides. It knows nodes, but not the clients, faults and checks that use the cluster: it
// reports events to an Observer.
//
// Every worker of a node (a shard, an applier, the writer of the write-ahead log, background work)
// is one step function. A step is atomic in simulated time, except that the power may fail before
// any disk operation in it.
//
// The package uses these terms:
//   - To draw a value is to choose it with random numbers that the seed decides.
//   - A violation is a failed check. The first one ends the run.
//   - To heal the cluster is to end all faults for the rest of the run.
//   - An actor is a worker with a step function. A task is code that blocks, and runs on a coroutine.
//   - A founder is one of the nodes that bootstrapped the cluster.
//   - An image is a node's immutable view of the cluster metadata.
//   - A mark is a token that a node regularly adds to its data directory and sends to its peers. A node that lacks a
//     mark which a peer remembers is running on an old copy of its disk.
//   - A data directory is retired once the cluster has removed or replaced it, and is rejected from then on.
//   - An incarnation is the life of a cluster between two runs of `chronik recover`.
//   - A replica is fenced when it has stopped taking part in its Raft group because of an error.
package engine
