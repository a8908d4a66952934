// Package bystanders tests that a limit hurts only the clients that exceed it. In each row of its table, a crowd of
// ordinary clients fills one limit of a node with 256 MiB, while a bystander must go on.
// docs/internals/shared-limits.md lists the limits with their rows.
//
// A plain "go test" runs a sample. "make suite NAME=bystanders" runs all rows, and ONLY=REGEXP selects some. SERVER=kafka runs
// them on Apache Kafka, and SERVER=PATH on another build of chronik-server. The suite needs Linux, because its clients
// use several loopback addresses.
package bystanders
