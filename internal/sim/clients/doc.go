// Package clients has the clients of a simulated cluster: producers, consumers, members of groups
// by both protocols, administrators. They speak Kafka's protocol: requests are encoded, and go
// through the broker as those from a socket do. Each client has a thread of its own, and random
// numbers of its own.
package clients
