// Package production is the chaos suite's production profile. It runs a cluster as docs/production.md describes it, and
// takes it through an operator's routine tasks and ordinary faults. "make suite NAME=production" runs it, as root on Linux.
//
// Nine servers in three racks have TLS, SASL, ACLs, memory limits, throttled volumes, tiered storage and scheduled
// backups. Applications with the Java client, librdkafka and franz-go each produce, consume in a group, run transactions
// and work on a queue. A table writer follows one topic, and a careless client runs throughout. So do a slow
// consumer, a batching one, a sink that uses transactional ids as Flink does, and a nightly job that creates, fills and
// deletes a scratch topic.
//
// The cluster begins on the previous release. From the start it has 2,000 quiet partitions, a topic policy, a Java
// client that authenticates at MIT's KDC, and a topic with remote replication through an S3 server.
//
// The test checks that:
//
//   - every acknowledged record is stored once, in order and at its offset, and reaches every reader;
//   - transactions are atomic, and the table has one row for each record;
//   - no application gets a fatal error, and no node logs an error while they run;
//   - Prometheus fires the alerts for a lost rack, and no other critical alert;
//   - the balancer moves replicas only for added and drained nodes, and for a scratch topic that lacks a rack;
//   - the audit log names the user of each operator's change, and no other;
//   - an old password works until its rotation ends, and no longer;
//   - a node with an expired certificate gives up its leaderships;
//   - an erased key leaves the files of all nodes;
//   - a throttled drain ends;
//   - the policy lets its team create topics within its limits, and none beyond them;
//   - remote replication goes directly while its bucket hangs, and through the bucket before and after;
//   - memory, goroutines, file descriptors and disk usage level off;
//   - a new cluster gets the records, offsets, ACLs and the policy back from a scheduled backup.
//
// It prints the longest wait of each step. A run of less than an hour has the same steps, but is too short for the
// alerts and the resource checks.
package production
