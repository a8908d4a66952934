// Package disaster runs one application that uses all features at once through a backup and restore, a
// failover and failback, and a recovery from quorum loss. Each of them happens while the application
// works, and afterwards the application checks its own totals. make suite NAME=survive runs it, with real servers
// and Kafka Streams.
//
// A new feature joins with a file that implements the interface feature, and a line in newApplication.
package disaster
