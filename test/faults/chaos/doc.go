// Package chaos runs servers as processes and injects faults into the processes, their disks, and the
// network between nodes and to clients. Package oracle then checks that the cluster has kept all
// acknowledged records. The test runs on Linux only, because it needs /proc, namespaces, loop devices
// and strace.
//
// Faults come in rounds. Each round has a fault of the machines and one of the network at the same
// time, and every kind has its turn before any comes again. A round ends with everything healed,
// every node ready, and an acknowledged write on every partition within three minutes.
//
//   - Processes are killed, stopped (SIGSTOP), or ended by SIGTERM, which must give exit code 0.
//   - A disk is wiped. The node joins under a new id and takes over the replicas of the old id, which
//     is removed.
//   - A disk is filled. The node must refuse writes, and take them again by itself.
//   - Syncs fail with EIO. The node must end with code 1, and come back with all that it
//     acknowledged.
//   - Links and clients' connections are cut in one or both directions, half-open, delayed, slow or reset by
//     proxies, and in every other cluster the cables between network namespaces are pulled.
//
// In the end every acknowledged record must be there exactly once, at its offset and in order.
// Groups have consumed all records, transfers of money are complete, and segment files are equal on
// all replicas. Cables and full disks need root, and failed syncs need strace. Without them the
// test says so and does the rest.
//
// Package production below this one is a second profile, with a secured cluster of nine nodes.
package chaos
