package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/test/support/volume"
)

// row is a line of compare's table: a workload with flags.
type row struct {
	name      string
	title     string
	arguments []string // flags, then the workload
	bothModes bool     // Chronik is measured with write.caching too, and Kafka with flush.messages=1
	nats      bool     // NATS JetStream does the same job
	once      bool     // it takes too long to be measured in every round
	fresh     bool     // it needs a cluster for itself
	tls       bool     // it is measured on clusters that encrypt all connections
	alone     bool     // only Chronik is measured

	limits volume.Limits // of each node's volume; zero on the machine's own disk
}

func (r row) onVolume() bool { return r.limits != volume.Unlimited }

// needsVolume says whether the row's workload works only on volumes.
func (r row) needsVolume() bool { return strings.HasPrefix(r.workload(), "vol-") }

// on returns the row for a volume type.
func (r row) on(volumeType string) (row, error) {
	limits, err := volume.Named(volumeType)
	r.limits = limits
	r.name = volumeType + ":" + r.name
	r.title = "`" + volumeType + "`: " + r.title
	return r, err
}

func (r row) workload() string { return r.arguments[len(r.arguments)-1] }

// defaultDuration is the duration of compare's runs, unless a row has its own or the command line
// says otherwise.
const defaultDuration = "6s"

// options returns the options from the row's flags, overridden by the flags in set.
func (r row) options(set map[string]string) (options, error) {
	return with(append([]string{"-duration", defaultDuration}, r.arguments...), set)
}

func line(name, title, arguments string) row {
	return row{name: name, title: title, arguments: strings.Fields(arguments)}
}

func (r row) inBothModes() row { r.bothModes = true; return r }
func (r row) withNATS() row    { r.nats = true; return r }
func (r row) onlyOnce() row    { r.once = true; return r }
func (r row) onFresh() row     { r.fresh = true; return r }
func (r row) overTLS() row     { r.tls = true; return r }
func (r row) onlyOurs() row    { r.alone = true; return r }

// sustained has a row run once, for a minute, so that a system which does not sync pays for its
// write-back too.
func (r row) sustained() row {
	r.arguments = append([]string{"-duration", "1m"}, r.arguments...)
	return r.onlyOnce()
}

// backlog has the flags for the throughput of share groups. The batches have Java's default size.
const backlog = "-size 100 -batch-bytes 16384 -preload 50 "

// defaultClients has the flags of the fleet. Its batches and linger are the defaults of Java's client.
const defaultClients = "-producers 50 -waiting 20000 -batch-bytes 16384 -linger 5ms -partitions 100 -groups 2 -members 4 -duration 15s "

// fewRecords has the flags for the cost of consumers that mostly wait.
const fewRecords = "-producers 2 -batch-bytes 16384 -groups 0 -consumers 8 -duration 12s "

// rows is the table.
var rows = []row{
	line("fleet", "50 producers with keys and batches of 16 KiB, 100 partitions, two groups", defaultClients+"-rate 0 keyed").inBothModes(),
	line("fleet-500", "the same at 500 rec/s", defaultClients+"-rate 500 keyed").inBothModes(),
	line("quiet", "100 rec/s beside a producer that saturates 100 other partitions", "-partitions 100 -waiting 20000 -rate 100 -duration 15s beside-bulk"),
	line("produce-20k", "one producer, 100 partitions, 20,000 records waiting", "-partitions 100 -waiting 20000 -duration 15s produce"),
	line("produce", "1 KB, 6 partitions, full speed", "produce").inBothModes().withNATS().sustained(),
	line("produce-100b", "100 B, 6 partitions", "-size 100 produce").inBothModes().sustained(),
	line("produce-100p", "1 KB, 100 partitions", "-partitions 100 produce").inBothModes().sustained(),
	line("produce-1000p", "1 KB, 1,000 partitions", "-partitions 1000 produce").inBothModes().sustained(),
	line("lz4", "1 KB of text, lz4", "-codec lz4 -text produce").sustained(),
	line("connections", "200 producers, a connection each", "-producers 200 produce").sustained(),
	line("latency-20k", "20,000 rec/s, linger 5 ms", "-rate 20000 -linger 5ms latency").inBothModes(),
	line("latency", "2,000 rec/s, linger 0", "latency").inBothModes().withNATS(),
	line("e2e", "2,000 rec/s, produce to consume", "e2e").inBothModes(),
	line("consume", "read from the beginning, cached", "consume").withNATS(),
	line("wide", "cost of 8 consumers with 1,000 partitions each, 100 rec/s", fewRecords+"-partitions 1000 -rate 100 consumer-cost"),
	line("min-bytes", "cost of 8 consumers with `fetch.min.bytes` 1 MB, 200 partitions, 300 rec/s",
		fewRecords+"-partitions 200 -rate 300 -fetch-min-bytes 1000000 consumer-cost"),
	line("cold", "read 1 GB from the disk beside a producer at full speed", "-preload 1000 cold").onlyOnce(),
	line("cold-read", "read 500 MB from the disk", "-preload 500 cold-read"),
	line("memory", "memory of three servers, produce and read at full speed", "memory"),
	line("fleet-tls", "TLS: 50 producers with keys, 100 partitions, two groups", defaultClients+"-rate 0 keyed").overTLS(),
	line("produce-tls", "TLS: one producer, 1 KB, 6 partitions, full speed", "produce").overTLS().sustained(),
	line("consume-tls", "TLS: read 1 GB from the beginning, cached", "-preload 1000 -duration 15s consume").overTLS(),
	line("txn", "transactions of a record", "transactions"),
	line("queue", "share group, 100 B, 10 members, 6 partitions", backlog+"queue"),
	line("queue-e2e", "share group, 500 rec/s, produce to delivery", "-size 100 -rate 500 -partitions 1 queue-e2e"),
	line("tiered", "1 KB, 6 partitions, full speed, with uploads", "tiered-produce").sustained().onFresh().onlyOurs(),
	line("backup", "the same during backups", "backup-produce").sustained().onFresh().onlyOurs(),
	line("tiered-read", "read 1 GB of one partition from the bucket", "-partitions 1 -preload 1000 tiered-consume").onFresh().onlyOurs(),
	line("tiered-replica", "a new replica of 5 GB in the bucket", "-preload 5000 tiered-move").onlyOnce().onFresh().onlyOurs(),
	line("restore", "restore of 10,000 tiered partitions", "-partitions 10000 tiered-restore").onlyOnce().onFresh().onlyOurs(),
	line("link", "a link copies 1 KB of text, lz4, from Kafka", "-codec lz4 -text -preload 1000 -rounds 3 link-backlog").onlyOnce().onFresh().onlyOurs(),
	line("link-lag", "20,000 rec/s, produce in Kafka to consume from a mirror", "-duration 30s -rate 20000 -linger 5ms link-e2e").onlyOnce().onFresh().onlyOurs(),
	line("link-1000p", "planned promotion of 1,000 partitions", "-partitions 1000 link-promote").onlyOnce().onFresh().onlyOurs(),
	line("catchup", "2,000 rec/s while a follower catches up on 5 GB", "-preload 5000 catchup").onlyOnce(),
	line("partitions", "10,000 partitions: restart of all servers, then idle", "-partitions 10000 restart").onlyOnce().onFresh().onlyOurs(),
}

// besideQuiet has the flags of a quiet topic's rate, and of the background work beside it.
const besideQuiet = "-rate 100 -partitions 24 -waiting 20000 -linger 5ms -duration 20s "

// steadyLoad has the flags of the loads on volumes. They run long, because a short run rewards postponed writes.
const steadyLoad = defaultClients + "-lead-in 30s -duration 2m "

// volumeRows is the table for -volume. The catch-ups come last, because they restart one of Kafka's warm brokers.
var volumeRows = []row{
	line("vol-alone", "a quiet topic with 100 rec/s", besideQuiet+"vol-alone"),
	line("vol-replay", "a quiet topic beside 12 consumers that replay old records", besideQuiet+"-partitions 12 vol-replay"),
	line("vol-quiet", "a quiet topic beside a bulk load", besideQuiet+"vol-quiet"),
	line("vol-bulk", "one producer, 100 partitions", steadyLoad+"-producers 1 -batch-bytes 1000000 -groups 1 -members 1 -rate 0 vol-load"),
	line("vol-fleet", "the fleet at full speed", steadyLoad+"-rate 0 vol-load"),
	line("vol-wide", "the fleet at 2,000 rec/s, 1,000 partitions", steadyLoad+"-partitions 1000 -rate 2000 vol-load"),
	line("vol-catchup", "a quiet topic beside a catch-up", besideQuiet+"vol-catchup"),
	line("vol-lag", "a quiet topic beside a catch-up under a bulk load", besideQuiet+"vol-lag"),
}

// named returns the row with a name, or a row for the workload with that name. The name may begin with a volume type
// and a colon.
func named(name string) (row, error) {
	if volumeType, rest, found := strings.Cut(name, ":"); found {
		r, err := named(rest)
		if err != nil {
			return row{}, err
		}
		return r.on(volumeType)
	}

	var known []string
	for _, r := range slices.Concat(rows, volumeRows) {
		if r.name == name {
			return r, nil
		}
		known = append(known, r.name)
	}
	if workload(name) != nil {
		return line(name, name, name), nil
	}
	return row{}, fmt.Errorf("no workload or row %q; rows are %s", name, strings.Join(known, ", "))
}

// chosen returns the rows with the names in a comma-separated list; all if it is empty.
func chosen(names string) ([]row, error) {
	if names == "" {
		return rows, nil
	}
	var out []row
	for _, name := range strings.Split(names, ",") {
		r, err := named(name)
		if err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}
