// Package harness runs Chronik servers and other programs as processes, for all test suites and benchmarks.
//
//   - build.go builds the programs of this checkout, and release.go those of an earlier commit.
//   - cluster.go and node.go start, signal, stop and wait for servers. kafka.go sets up Apache Kafka instead.
//   - tls.go, registry.go and gateway.go add listeners before the start, and users.go adds users after it.
//   - links.go puts proxies between the nodes, and balancer.go a load balancer in front of them.
//   - program.go runs the CLI and other child programs.
//   - logs.go, metrics.go and usage.go inspect a server, and prometheus.go runs a Prometheus.
//   - testing.go ties all this to a test: an error fails it, and the processes end with it.
package harness
