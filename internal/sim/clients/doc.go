// Package clients has the clients of a simulated cluster: producers, consumers, group members (classic
// and consumer protocol) and administrators. They speak Kafka's protocol: requests are encoded, and go
// through the broker as those from a socket do. Each client has its own simulated thread and random
// number generator.
package clients
