// Package conformance sends the same requests to Apache Kafka and to Chronik, and compares the
// responses field by field.
//
// Kafka's responses are recorded in testdata, so that go test needs only Chronik. "make suite NAME=conformance"
// records them again from three KRaft brokers, and needs Java and Maven. allowed.go lists the
// differences that are intended, with their reasons. Everything else must be equal.
//
//	script*.go   the requests: every API that Chronik advertises, in every version that both have, with valid and invalid input
//	wire.go      a connection that sends one request at a time and reads the answer
//	normal.go    turns an answer into a tree, in which names replace ids, addresses and times of a cluster
//	golden.go    the recorded answers, and the comparison
//	allowed*.go  the intended differences
//	outage.go    the same while one of three brokers is stopped
//	sequence*.go sequences of random clients' steps, in transactions and groups
//	batches.go   how a broker stores record batches of every shape
package conformance
