// Package cli implements the command line. commands.go registers the commands, and each command is in the file
// of its name.
//
// Most commands manage a running cluster: topics, groups and replica placement. They are ordinary
// Kafka clients, so they work with every version of Chronik, and with Kafka itself. Their shared code is
// in package session. Each prints a table, or JSON with -o json, to standard output. Progress and warnings go
// to standard error. Errors suggest the next step.
//
// The other commands run nodes or read their files: server, cluster up, log and recover. They need POSIX,
// so they are built for Unix only (node_unix.go). On other systems they fail with an explanation
// (node_other.go).
//
// Some commands are in other packages: produce, consume and schema in records, server in daemon, and log in inspect.
//
// A position is a place in a log as users type it, such as an offset, a time or "end". A job is a record that a share
// group consumes. A move is a partition reassignment. The bucket is the object storage for tiered topics and backups.
// A link copies topics from a source cluster into read-only mirror topics, and promotion makes a mirror writable.
package cli
