// Command bench measures Chronik, or any cluster that speaks Kafka's protocol, with one franz-go
// client.
//
//	go run ./bench produce latency consume failover topics
//	go run ./bench -brokers 127.0.0.1:9091,127.0.0.1:9092,127.0.0.1:9093 -pids 11,12,13 produce
//	go run ./bench -rows produce,latency -rounds 5 compare
//	go run ./bench -volume narrow vol-replay small:vol-bulk
//
// Without -brokers it builds and starts three nodes on the loopback interface, with their data
// below -dir, and removes both at the end. Each line of output has a workload, its parameters and the
// measured figures.
//
// compare starts Apache Kafka and NATS JetStream beside Chronik, and prints a table in Markdown.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/volume"
)

// bench runs a workload on a cluster.
type bench struct {
	options
	brokers []string
	login   []kgo.Opt // with which clients log in over TLS; nil without TLS
	pids    []int
	cluster *harness.Cluster                 // nil if the benchmark did not start it
	cache   *cache                           // the same
	printf  func(format string, args ...any) // prints a line

	volumes volumes
	limits  volume.Limits // of the current row

	disk         float64 // bytes a second that the disk takes; 0 if unknown
	topicConfigs map[string]*string
	seq          int
	created      []string // topics
	figures      []figure // the workload's results
}

// report prints a line about a workload, and keeps its figures for compare. The servers' costs
// end the line, and are left out if their processes are not known.
func (b *bench) report(text string, figures ...figure) {
	if b.cluster == nil && len(b.pids) == 0 {
		text, _, _ = strings.Cut(text, "; servers: ")
	}
	b.printf("%s", text)
	b.figures = figures
}

var workloads = []struct {
	name, what string
	run        func(*bench, context.Context) error
}{
	{"start", "time from a start on empty disks until all nodes are ready, and until the first acknowledgement", (*bench).start},
	{"produce", "throughput with acks=all, for -duration", (*bench).produce},
	{"latency", "time until a record is acknowledged, at -rate records a second", (*bench).latency},
	{"keyed", "-producers producers with keys, and -groups groups of -members that read along; -rate 0 is full speed", (*bench).runFleet},
	{"beside-bulk", "time from produce to consume at -rate records a second, while one producer saturates another topic", (*bench).quiet},
	{"endure", "keyed while retention deletes and a group falls behind, with a line for each 30th of -duration", (*bench).endure},
	{"e2e", "time from produce to consume, at -rate records a second", (*bench).endToEnd},
	{"consume", "throughput of reading the records produced at full speed during -duration", (*bench).consume},
	{"consumer-cost", "CPU time that -consumers consumers of all partitions add to that of -rate records a second", (*bench).consumerCost},
	{"cold", "throughput of reading -preload MB from the disk while a producer appends at full speed", (*bench).cold},
	{"cold-read", "throughput of reading -preload MB from the disk, without a producer", (*bench).coldRead},
	{"vol-alone", "produce latency of a quiet topic with -rate records a second; all vol- workloads need -volume", (*bench).quietAlone},
	{"vol-replay", "the same while -partitions consumers read old records from the volumes", (*bench).quietBesideReplay},
	{"vol-quiet", "the same beside a bulk load", (*bench).quietBesideBulk},
	{"vol-catchup", "the same while a restarted node catches up", (*bench).quietBesideCatchUp},
	{"vol-lag", "the same while a restarted node catches up under a bulk load, and whether its lag shrinks", (*bench).quietBesideLoadedCatchUp},
	{"vol-load", "keyed, with the produce latency and the write amplification on the volumes", (*bench).volumeLoad},
	{"memory", "memory of the servers while records are produced and read at full speed", (*bench).memory},
	{"catchup", "acknowledgements at -rate records a second while a follower catches up on -preload MB", (*bench).catchup},
	{"restart", "-partitions partitions: creating them, the first record to each, a restart of all servers, and the idle cluster", (*bench).restart},
	{"reopen", "time until partitions have leaders after a restart of all servers with -preload MB", (*bench).reopen},
	{"failover", "longest gap between acknowledgements when a leader is killed with kill -9", (*bench).failover},
	{"members", "CPU and memory for the heartbeats of -groups groups with -members members each", (*bench).members},
	{"rebalance", "time until every member has an assignment after one joins a group of -members", (*bench).rebalance},
	{"rebalance-848", "the same for a consumer group (KIP-848)", (*bench).rebalanceConsumers},
	{"echo", "the same traffic as in members, with a minimal Go server: the lower bound for its cost", (*bench).echo},
	{"commits", "offset commits of -committers groups, one at a time each, for -duration", (*bench).commits},
	{"coordinator", "time until a group can commit again after its coordinator is killed with kill -9", (*bench).coordinatorFailover},
	{"transactions", "transactions of -producers producers, one at a time each, with -writes records", (*bench).transactions},
	{"queue", "records a second with which -members members of a share group work off -preload MB", onQueue((*queue).drain)},
	{"queue-keys", "the same in the order of 10,000 keys", onQueue(drainOrdered(10_000))},
	{"queue-one-key", "the same in the order of one key", onQueue(drainOrdered(1))},
	{"queue-late", "lateness of -rate delayed jobs a second, behind a million for next month", onQueue((*queue).lateness)},
	{"queue-e2e", "time from produce to delivery in a share group at -rate records a second, and that of an acknowledgement", onQueue((*queue).delays)},
	{"tiered-produce", "produce to a tiered topic; the store is a mock of S3 with a latency of 50 ms", onBucket(false, (*tiers).produceWithUploads)},
	{"backup-produce", "produce while one backup follows the other", onBucket(false, (*tiers).produceDuringBackups)},
	{"backup-delay", "latency of writes during a backup of -partitions partitions, also with a dead node", onBucket(true, (*tiers).backupDelay)},
	{"tiered-consume", "throughput of reading -preload MB that only the bucket has", onBucket(true, (*tiers).consumeOld)},
	{"tiered-move", "time until a new replica of -preload MB in the bucket is in sync", onBucket(false, (*tiers).newReplica)},
	{"tiered-restore", "time until empty servers have restored -partitions tiered partitions", onBucket(true, (*tiers).restore)},
	{"link-backlog", "a link and a warmed MirrorMaker 2 copy -preload MB from Apache Kafka, -rounds times", onLink((*linked).backlog)},
	{"link-e2e", "time from produce in Apache Kafka to consume from a mirror, at -rate records a second", onLink((*linked).lag)},
	{"link-promote", "time of the planned promotion of -partitions partitions", onLink((*linked).promote)},
	{"logins", "time and CPU of -connections new connections over TLS, each with a login by SCRAM-SHA-512; needs -tls", (*bench).logins},
	{"topics", "time to create a topic with -partitions partitions, and its idle CPU", (*bench).topics},
}

func main() {
	volume.ServeIfChild()
	if os.Getenv(echoEnv) != "" {
		fmt.Fprintln(os.Stderr, "bench:", serveEcho())
		os.Exit(1)
	}
	var p program
	var o options
	flag.StringVar(&p.brokers, "brokers", "", "bootstrap servers of a running cluster; if empty, start one")
	flag.StringVar(&p.pids, "pids", "", "process ids of the running cluster's servers, to measure their CPU and memory")
	flag.StringVar(&p.dir, "dir", "", "directory below which the nodes keep their data until the end; if empty, that for temporary files")
	flag.IntVar(&p.nodes, "nodes", 3, "nodes to start")
	flag.StringVar(&p.server, "server", "", "a chronik-server to start; if empty, build this checkout's")
	flag.StringVar(&p.against, "against", "", "other chronik-servers, separated by commas: compare the cost of each record in short, alternating turns")
	flag.StringVar(&p.volume, "volume", "", "give each node a simulated cloud volume: gp3, narrow or small; "+
		"a row may name its own, as in small:vol-bulk; needs Linux and root")
	flag.StringVar(&p.serverFlags, "server-flags", "", "flags for every server, separated by spaces")
	flag.StringVar(&p.rows, "rows", "", "rows of compare, separated by commas; if empty, all")
	flag.StringVar(&p.plot, "plot", "", "an SVG file for the plot of growth")
	flag.BoolVar(&p.tls, "tls", false, "encrypt all connections, also those between the servers; clients log in by SCRAM-SHA-512")
	flag.BoolVar(&p.proxyMode, "one-address", false, "clients reach the nodes through a TCP load balancer, at one address")
	flag.BoolVar(&p.caching, "write-caching", false, "create topics with write.caching=true; compare measures both modes anyway")
	flag.BoolVar(&p.defaults, "defaults", false, "compare measures only Chronik and Kafka, each with its default durability")
	flag.BoolVar(&p.synced, "synced", false, "with -defaults, compare also measures Kafka with flush.messages=1")
	flag.DurationVar(&p.warmUp, "warm-up", 3*time.Minute, "how long compare has Kafka work before it measures, "+
		"and then up to three times as long until its latency is steady; the other systems get a sixth of it; "+
		"on volumes, Chronik fills its write-ahead log once, for this long at most")
	flag.DurationVar(&p.limit, "limit", 30*time.Minute, "how long compare may take; a row that would take longer is skipped")
	o.register(flag.CommandLine)
	parseFlags()
	p.set = map[string]string{}
	flag.Visit(func(f *flag.Flag) { p.set[f.Name] = f.Value.String() })
	ctx, cancel := harness.UntilInterrupted()
	defer cancel()
	if err := p.run(ctx, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		cancel()
		os.Exit(1)
	}
}

// parseFlags ends the program after -h or a bad flag. The usage is so long that it would hide an error.
func parseFlags() {
	flag.CommandLine.Init("bench", flag.ContinueOnError)
	flag.Usage = func() {}
	switch err := flag.CommandLine.Parse(os.Args[1:]); {
	case errors.Is(err, flag.ErrHelp):
		usage()
		os.Exit(0)
	case err != nil:
		fmt.Fprintln(os.Stderr, "bench -h lists the flags and workloads")
		os.Exit(2)
	}
}

func usage() {
	fmt.Fprintln(os.Stderr, "bench [flags] workload...\nbench [flags] compare\nbench [flags] growth\nbench [-dir DIR] disk")
	for _, w := range workloads {
		fmt.Fprintf(os.Stderr, "  %-13s %s\n", w.name, w.what)
	}
	fmt.Fprintf(os.Stderr, "  %-13s measures how fast the disk of -dir writes and syncs\n", "disk")
	fmt.Fprintf(os.Stderr, "  %-13s measures how figures grow with partitions, data and groups, and writes a plot to -plot\n", "growth")
	fmt.Fprintf(os.Stderr, "  %-13s measures rows on Chronik, Apache Kafka and NATS JetStream in turns, "+
		"and prints a table\nrows, each of which is a workload too:\n", "compare")
	for _, r := range slices.Concat(rows, volumeRows) {
		fmt.Fprintf(os.Stderr, "  %-13s %s: %s\n", r.name, r.title, strings.Join(r.arguments, " "))
	}
	flag.PrintDefaults()
}

// program holds the flags that are not a workload's.
type program struct {
	brokers, pids, dir, server, serverFlags, rows, plot string
	against, volume                                     string
	nodes                                               int
	tls, proxyMode, caching, defaults, synced           bool
	warmUp, limit                                       time.Duration
	set                                                 map[string]string // all flags that were given
}

func (p *program) run(ctx context.Context, names []string) error {
	if len(names) == 0 {
		names = []string{"start", "produce", "latency", "e2e", "consume", "failover"}
	}
	if _, err := with(nil, p.set); err != nil {
		return err
	}
	var todo []row
	var alone string // a command that is no workload
	for _, name := range names {
		if strings.HasPrefix(name, "-") {
			return fmt.Errorf("put %s and the other flags before %s", name, names[0])
		}
		if name == "compare" || name == "growth" || name == "disk" {
			alone = name
			continue
		}
		r, err := named(name)
		if err != nil {
			return err
		}
		r.tls = r.tls || p.tls
		todo = append(todo, r)
	}
	if alone != "" && (len(names) > 1 || p.brokers != "") {
		return fmt.Errorf("run %s alone, without workloads or -brokers", alone)
	}
	if p.against != "" && (alone != "" || p.brokers != "" || p.proxyMode || p.caching) {
		return errors.New("-against starts clusters of its own, and takes rows such as fleet-500")
	}
	todo, err := p.plan(alone, todo)
	if err != nil {
		return err
	}
	b := &bench{printf: func(format string, args ...any) { fmt.Printf(format+"\n", args...) }}
	if p.caching {
		b.topicConfigs = writeCaching
	}
	if p.brokers != "" {
		b.brokers = strings.Split(p.brokers, ",")
		for _, pid := range strings.Split(p.pids, ",") {
			if n, err := strconv.Atoi(pid); err == nil {
				b.pids = append(b.pids, n)
			}
		}
		return b.runAll(ctx, todo, p.set)
	}
	dir, err := scratchDir(p.dir)
	if err != nil {
		return fmt.Errorf("-dir: %w", err)
	}
	defer os.RemoveAll(dir)
	p.dir = dir
	if alone == "disk" {
		return printDisk(dir)
	}
	fmt.Fprintf(os.Stderr, "preparing nodes in %s, which may take a minute or two\n", dir)
	if p.server == "" {
		if p.server, err = harness.Build(ctx, p.dir); err != nil {
			return err
		}
	}
	switch alone {
	case "compare":
		return p.compare(ctx, todo)
	case "growth":
		return p.growth(ctx)
	}
	for _, group := range byEncryption(todo) {
		if p.against != "" {
			err = p.paired(ctx, group)
		} else {
			err = p.runOnNewCluster(ctx, b, group)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// plan returns the rows to run, with their volume types. command is compare, growth, disk, or empty.
func (p *program) plan(command string, todo []row) (_ []row, err error) {
	if command == "compare" {
		todo, err = chosen(p.rows)
		if err != nil {
			return nil, err
		}
		if p.rows == "" && p.volume != "" {
			todo = volumeRows
		}
	}

	todo, err = assignVolumes(todo, p.volume)
	if err != nil {
		return nil, err
	}
	if p.volume == "" && !onVolumes(todo) {
		return todo, nil
	}

	if p.brokers != "" || command == "growth" || command == "disk" {
		return nil, errors.New("-brokers, growth and disk can't use simulated volumes")
	}
	return todo, volume.Check()
}

// runOnNewCluster starts one Chronik cluster, and runs the rows on it. Either all of them use TLS, or none.
func (p *program) runOnNewCluster(ctx context.Context, b *bench, todo []row) (err error) {
	dir, err := os.MkdirTemp(p.dir, "cluster")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	flags := strings.Fields(p.serverFlags)
	front, err := harness.NewBalancer()
	if err != nil {
		return err
	}
	defer front.Close()
	if p.proxyMode {
		flags = append(flags, "--one-address", "--advertised-kafka-addr", front.Addr())
	}
	if b.cluster, err = harness.New(p.server, dir, p.nodes, flags...); err != nil {
		return err
	}
	if onVolumes(todo) {
		b.volumes, err = mountVolumes(b.cluster)
		if err != nil {
			return err
		}
	}
	defer func() { err = errors.Join(err, stopCluster(b.cluster, b.volumes)) }()
	if todo[0].tls {
		if err := secure(b.cluster, dir); err != nil {
			return err
		}
	}
	if err := b.use(b.cluster); err != nil {
		return err
	}
	if p.proxyMode {
		front.Serve(b.brokers)
		b.brokers = []string{front.Addr()}
	}
	if b.cache, err = newCache(p.dir); err != nil {
		return err
	}
	defer b.cache.close()
	if todo[0].workload() != "start" {
		if err := errors.Join(b.cluster.Start(ctx), addUser(ctx, b.cluster)); err != nil {
			return err
		}
		if onVolumes(todo) {
			if err := primeLog(ctx, b.cluster, p.warmUp); err != nil {
				return err
			}
		}
	}
	return b.runAll(ctx, todo, p.set)
}

// runAll runs workloads one after the other, each with its row's flags and those that were given.
func (b *bench) runAll(ctx context.Context, todo []row, set map[string]string) (err error) {
	for _, r := range todo {
		if b.options, err = with(r.arguments, set); err != nil {
			return err
		}
		if b.cluster != nil {
			b.replication = min(b.replication, len(b.cluster.Nodes))
		}
		if b.cluster != nil && !r.onVolume() {
			if err := b.cache.prepare(ctx); err != nil { // as compare does, so that the figures agree
				return err
			}
		}
		err := b.runRow(ctx, r)
		if b.cluster == nil {
			err = errors.Join(err, b.cleanUp(ctx))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		if err := b.removeTopics(ctx); err != nil { // the next one needs the space
			return err
		}
	}
	return nil
}

func (p *program) compare(ctx context.Context, rows []row) (err error) {
	c := &comparison{dir: p.dir, set: maps.Clone(p.set), rows: rows, rounds: 3, warmUp: p.warmUp, limit: p.limit, tls: p.tls, defaults: p.defaults, synced: p.synced}
	if n, ok := p.set["rounds"]; ok {
		if c.rounds, err = strconv.Atoi(n); err != nil || c.rounds < 1 {
			return fmt.Errorf("-rounds is %s", n)
		}
	}
	c.show = c.table
	return c.run(ctx, p.server, strings.Fields(p.serverFlags))
}

// workload returns the workload with a name, nil if there is none.
func workload(name string) func(*bench, context.Context) error {
	for _, w := range workloads {
		if w.name == name {
			return w.run
		}
	}
	return nil
}

// processes returns the process ids of the servers.
func (b *bench) processes() []int {
	if b.cluster == nil {
		return b.pids
	}
	var out []int
	for _, n := range b.cluster.Nodes {
		if pid := n.PID(); pid != 0 {
			out = append(out, pid)
		}
	}
	return out
}

// usage measures the CPU time of the servers while f runs. now.Written is for that time too.
func (b *bench) usage(f func() error) (cpu time.Duration, elapsed time.Duration, now harness.Usage, err error) {
	before, err := harness.UsageOf(b.processes()...)
	if err != nil {
		return 0, 0, now, err
	}
	start := time.Now()
	if err := f(); err != nil {
		return 0, 0, now, err
	}
	elapsed = time.Since(start)
	now, err = harness.UsageOf(b.processes()...)
	now.Written -= before.Written
	return now.CPU - before.CPU, elapsed, now, err
}

// measured is the work that run has done in measure, and its cost.
type measured struct {
	done         int64
	latency      *distribution
	cpu, elapsed time.Duration
	servers      harness.Usage
	writes       int64 // see diskWrites
}

func (m measured) diskWrites() figure {
	return figure{value: float64(m.writes) / m.elapsed.Seconds(), unit: "disk writes/s", less: true}
}

// measure has run work for -duration, after a short warm-up that does not count.
func (b *bench) measure(run load) (m measured, err error) {
	if _, err := run(min(b.duration/5, 3*time.Second), &distribution{}); err != nil {
		return m, err
	}
	m.latency = &distribution{}
	writesBefore := diskWrites()
	m.cpu, m.elapsed, m.servers, err = b.usage(func() (err error) {
		m.done, err = run(b.duration, m.latency)
		return err
	})
	m.writes = diskWrites() - writesBefore
	return m, err
}

func mb(n int64) float64 { return float64(n) / 1e6 }
