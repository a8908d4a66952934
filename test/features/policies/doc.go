// Package policies tests that topic policies hold on every way in, that they never block a recovery, and that each tool
// can manage them. Its clusters run in the test's process. make suite NAME=policies adds Java's admin client, Kafka Streams,
// MirrorMaker 2, Debezium with MariaDB, and Flink. The last three log in with only the ACLs that they need.
package policies
