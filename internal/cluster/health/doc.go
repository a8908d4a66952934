// Package health detects gray failures: nodes that are running, but are so much slower than their peers that clients
// are better served without them. Such a node is degraded. Metrics, configs and JSON call it "sick".
//
// Every node does the same four things:
//
//  1. It measures latency at each stage of the write path: the stream to each peer, the CPU and the disk
//     (measure.go). A stage's latency is the delay reached in four of the last six seconds (window.go). A single
//     pause does not raise it, but a fault that affects a tenth of the entries does.
//  2. It sends its measurements to all peers (report.go), and compares those of all nodes (detect.go).
//  3. It suspects the outliers, and keeps suspecting them for a probation period that doubles each time the fault
//     recurs (probation.go).
//  4. It counts the suspicions of all nodes (tally.go). A node is degraded while a majority of the cluster suspects
//     it. Its own vote does not count, so a degraded node implies a healthy majority.
//
// A node whose disk is stalled does not wait for these steps. It finds the faster peers in the same reports
// (stall.go), and transfers its leaderships to them. No other package decides that a node is too slow to lead.
//
// Nothing is persisted, and no step depends on the controller, which may itself be degraded. The result only affects
// leader placement and client routing, so a wrong result costs performance but never data.
//
// In this package a link is the network connection between two nodes, and work means throughput. A link is steady
// once it has stayed up or down for long enough to be measured.
package health
