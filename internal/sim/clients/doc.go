// Package clients has the clients of a simulated cluster: producers, consumers, group members (classic
// and consumer protocol) and administrators. They speak Kafka's protocol: requests are encoded, and go
// through the broker as those from a socket do. Each client has its own simulated thread and random
// number generator.
//
// The package uses these terms:
//   - A load is a set of clients. They report to the model (package checks), which fails the run on a violation.
//   - To draw a value is to choose it with the seed's random numbers. To heal the cluster is to end all faults.
//   - Permanent topics exist for the whole run. Transient topics are created and deleted during the run.
//   - A guest is an authenticated user whose ACLs change during the run.
//   - A tag is the unique number that a transaction writes into its records, and may commit as an offset.
//   - A job is a record for a share group with per-key ordering and delayed delivery.
//   - A script is a test of package sim that drives clients by commands instead of at random.
//   - In proxy mode, clients reach the whole cluster through a single endpoint (see Tunnel).
package clients
