package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// comparison measures rows of the table on several systems in turns. Only the system that is being
// measured runs; the others are paused.
type comparison struct {
	dir      string
	set      map[string]string // flags from the command line
	rows     []row
	rounds   int
	warmUp   time.Duration // for Kafka; a sixth of it for the others
	tls      bool          // all connections are encrypted
	limit    time.Duration // of the whole run: a row that would exceed it is skipped
	defaults bool          // neither NATS nor the other modes of durability are measured
	synced   bool          // with defaults, Kafka is measured with flush.messages=1 too
	disk     float64       // bytes a second
	began    time.Time
	took     map[string]time.Duration // how long a row took, by its name
	systems  []*system
	notes    []string // sentences for the table, such as which systems are left out, and why
	failed   []string
	show     func(disk string) error // writes the results; disk describes the disk's speed
	cache    *cache
	all      map[string]results
}

// run measures, and writes the table to standard output, also if it is interrupted or fails.
// Progress goes to standard error.
func (c *comparison) run(ctx context.Context, bin string, serverFlags []string) (err error) {
	c.began, c.took, c.all = time.Now(), map[string]time.Duration{}, map[string]results{}
	if c.dir, err = os.MkdirTemp(c.dir, "compare"); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	disk := "each node has a simulated volume"
	if !onVolumes(c.rows) {
		speed, sync, err := diskSpeed(c.dir)
		if err != nil {
			return err
		}
		disk = describeDisk(speed, sync)
		c.disk = speed
	}
	need, err := c.space(c.disk)
	if err != nil {
		return err
	}
	c.logf("%s; %s; up to %.0f GB of disk space needed in %s", machine(), disk, float64(need)/1e9, c.dir)
	if err := needSpace(c.dir, need); err != nil {
		return err
	}
	if c.cache, err = newCache(c.dir); err != nil {
		return err
	}
	defer c.cache.close()
	defer func() {
		for _, s := range c.systems {
			err = errors.Join(err, stopCluster(s.cluster, s.volumes))
		}
	}()
	if err := c.start(ctx, bin, serverFlags); err != nil {
		return err
	}
	c.logf("this takes about %v", c.estimate().Round(time.Minute))
	err = c.measure(ctx)
	if len(c.all) > 0 {
		err = errors.Join(err, c.show(disk))
	}
	if err == nil && len(c.failed) > 0 {
		err = fmt.Errorf("%d runs failed", len(c.failed))
	}
	return err
}

func (c *comparison) logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, time.Now().Format("15:04:05 ")+format+"\n", args...)
}

// space estimates how many bytes the rows need at once, on a disk that writes speed bytes a second.
func (c *comparison) space(speed float64) (int64, error) {
	const logs = 6 << 30 // of all servers
	most := int64(0)
	for _, r := range c.rows {
		o, err := r.options(c.set)
		if err != nil {
			return 0, err
		}
		// Half of the disk's writes is the write-ahead log, or waits in the page cache.
		most = max(most, int64(o.preload)*1e6*int64(o.replication)+int64(o.duration.Seconds()*speed))

		perVolume := r.limits.Throughput * (o.leadIn + o.duration).Seconds()
		most = max(most, int64(perVolume)*int64(o.replication))
	}
	return most + logs, nil
}

// estimate says roughly how long warming and measuring take.
func (c *comparison) estimate() time.Duration {
	total := time.Since(c.began)
	if c.warms() {
		for _, s := range c.systems {
			total += c.warmUpOf(s)
			if c.settles(s) {
				total += c.warmUp
			}
		}
	}
	for _, r := range c.rows {
		if c.runsOnce(r) {
			total += c.expected(r)
		} else {
			total += c.expected(r) * time.Duration(c.rounds)
		}
	}
	return min(total, c.limit)
}

// runsOnce says whether a row is measured only in the first round. With -duration, a sustained row is as short as any other.
func (c *comparison) runsOnce(r row) bool {
	shortened := c.set["duration"] != "" && slices.Contains(r.arguments, "-duration")
	return r.once && !shortened
}

// warms says whether systems are warmed: rows with clusters for themselves measure cold ones.
func (c *comparison) warms() bool {
	return slices.ContainsFunc(c.rows, func(r row) bool { return !r.fresh })
}

// expected says how long a row takes on all systems: as long as the last time, or as its flags say.
func (c *comparison) expected(r row) time.Duration {
	if d := c.took[r.name]; d > 0 {
		return d
	}
	const overhead, fill = 4 * time.Second, 60 // MB/s
	o, err := r.options(c.set)
	if err != nil {
		return 0 // space has reported it
	}
	each := o.duration*13/10 + overhead + time.Duration(o.preload/fill)*time.Second
	if r.needsVolume() {
		each += o.leadIn
	}
	if r.fresh {
		each += time.Minute
	}
	return time.Duration(len(c.columnsOf(r))) * each
}

// start starts the systems that can be measured here, and leaves them paused.
func (c *comparison) start(ctx context.Context, bin string, serverFlags []string) error {
	var systems []*system
	for _, tls := range []bool{false, true} {
		if slices.ContainsFunc(c.rows, func(r row) bool { return (r.tls || c.tls) == tls }) {
			systems = append(systems, chronik(bin, serverFlags, tls), kafka(tls))
		}
	}
	if !c.tls && !c.defaults && !onVolumes(c.rows) && slices.ContainsFunc(c.rows, func(r row) bool { return r.nats }) {
		systems = append(systems, nats())
	}
	for _, s := range systems {
		c.logf("starting %s", s.name)
		s.onVolumes = onVolumes(c.rows)
		startCtx, cancel := context.WithTimeout(ctx, 5*time.Minute) // Kafka's jars may have to be fetched
		err := s.start(startCtx, c.dir)
		cancel()
		if err != nil && (s.column == ours || ctx.Err() != nil) {
			return cmp.Or(context.Cause(ctx), err)
		}
		if err != nil {
			c.notes = append(c.notes, err.Error())
			c.logf("%v", err)
			continue
		}
		c.systems = append(c.systems, s)
		if s.tls {
			protocol, err := negotiated(ctx, s.cluster)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			c.notes = append(c.notes, s.name+" negotiates "+protocol)
		}
		if err := s.pause(); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) measure(ctx context.Context) error {
	if c.warms() {
		for _, s := range c.systems {
			if err := c.warm(ctx, s); err != nil {
				return err
			}
			if err := c.settle(ctx, s); err != nil {
				return err
			}
		}
	}
	for round := range c.rounds {
		for _, r := range c.rows {
			if c.runsOnce(r) && round > 0 {
				continue
			}
			began := time.Now()
			if need := c.expected(r); began.Add(need).After(c.began.Add(c.limit)) {
				c.logf("round %d of %d: no time for %s, which takes %v", round+1, c.rounds, r.name, need.Round(time.Second))
				if c.all[r.name] == nil {
					c.notes = append(c.notes, fmt.Sprintf("there was no time for %s", r.name))
				}
				continue
			}
			c.logf("round %d of %d: %s", round+1, c.rounds, r.title)
			if err := c.measureRow(ctx, r, round); err != nil {
				return err
			}
			c.took[r.name] = time.Since(began)
			if len(c.all[r.name]) > 0 {
				writeTable(os.Stderr, []row{r}, c.all) // in case the run is killed
			}
		}
	}
	return nil
}

// measureRow measures a row on each system. A system that fails does not keep the others from being
// measured: an error says that ctx has ended.
func (c *comparison) measureRow(ctx context.Context, r row, round int) error {
	turns := c.columnsOf(r)
	if round%2 == 1 {
		slices.Reverse(turns) // no system is always first
	}
	for _, t := range turns {
		figures, err := c.turn(ctx, t, r, nil)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			c.fail(t.column, r.name, err)
			continue
		}
		if c.all[r.name] == nil {
			c.all[r.name] = results{}
		}
		c.all[r.name][t.column] = append(c.all[r.name][t.column], figures)
	}
	return nil
}

// fail tells of a run that failed, at once and below the table.
func (c *comparison) fail(column, row string, err error) {
	c.failed = append(c.failed, fmt.Sprintf("%s, %s: %v", column, row, err))
	c.logf("%s: FAILED: %v", column, err)
}

var writeCaching = map[string]*string{"write.caching": kadm.StringPtr("true")}

// turn is a system in one of its modes.
type turn struct {
	column  string
	system  *system
	configs map[string]*string // of topics
}

func (c *comparison) columnsOf(r row) []turn {
	var out []turn
	for _, s := range c.systems {
		if r.alone && s.column != ours || s.tls != (r.tls || c.tls) {
			continue
		}
		if s.column != jet || r.nats {
			out = append(out, turn{column: s.column, system: s})
		}
		if s.column == ours && r.bothModes && !c.defaults {
			out = append(out, turn{column: cached, system: s, configs: writeCaching})
		}
		if s.column == theirs && r.bothModes && (c.synced || !c.defaults) {
			out = append(out, turn{column: flushed, system: s, configs: map[string]*string{"flush.messages": kadm.StringPtr("1")}})
		}
	}
	return out
}

// turn runs a row on a system while all others are paused, and removes the data that it has
// written.
func (c *comparison) turn(ctx context.Context, t turn, r row, set map[string]string) (_ []figure, err error) {
	prepare := c.cache.fill // while warming up there is no time to wait
	if set == nil {
		set, prepare = c.set, c.cache.prepare
	}
	limit := 3 * time.Minute
	if r.once {
		limit = 6 * time.Minute
	}
	b := &bench{topicConfigs: t.configs, disk: c.disk, volumes: t.system.volumes}
	cluster := t.system.cluster
	if b.options, err = r.options(set); err != nil {
		return nil, err
	}
	if t.system.onVolumes {
		limit += 2 * (b.leadIn + b.duration) // The preload grows with the run.
		prepare = b.volumes.flush
	}
	whole := ctx
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	b.printf = func(format string, args ...any) { c.logf("%s: "+format, append([]any{t.column}, args...)...) }
	if r.fresh {
		dir := t.system.dir + "-fresh"
		defer os.RemoveAll(dir)
		if cluster, err = t.system.launch(ctx, dir); err != nil {
			return nil, err
		}
		defer cluster.Stop()
	} else {
		if err := t.system.resume(ctx); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, t.system.pause()) }()
	}
	if err := errors.Join(b.use(cluster), prepare(ctx)); err != nil {
		return nil, err
	}
	debug.FreeOSMemory() // the memory that the client used for the run before
	if t.system.run == nil {
		err = b.runRow(ctx, r)
	} else {
		err = t.system.run(ctx, b, r.workload())
	}
	if !r.fresh && whole.Err() == nil { // else everything is removed anyway
		ctx, cancel := context.WithTimeout(whole, time.Minute)
		defer cancel()
		if err := errors.Join(b.removeTopics(ctx), t.system.awaitDeletion(ctx), b.volumes.trim()); err != nil {
			c.logf("%s: the run's data is still there: %v", t.column, err) // the figures count all the same
		}
	}
	return b.figures, err
}

// table writes all rows with the conditions under which they were measured.
func (c *comparison) table(disk string) error {
	c.conditions(disk)
	writeTable(os.Stdout, c.rows, c.all)
	c.failures()
	return nil
}

func (c *comparison) failures() {
	for _, f := range c.failed {
		fmt.Printf("\nFAILED: %s\n", f)
	}
}

func (c *comparison) conditions(disk string) {
	version := "an unknown commit"
	if out, err := exec.Command("git", "describe", "--always", "--dirty").Output(); err == nil {
		version = strings.TrimSpace(string(out))
	}
	measured := []string{"Chronik " + cmp.Or(c.set["server"], version)}
	for _, s := range c.systems {
		if name := s.name + " " + s.version; s.column != ours && !slices.Contains(measured, name) {
			measured = append(measured, name)
		}
	}
	fmt.Printf("Measured with `go run ./bench %s`: %s. %s; %s; %s. Medians of up to %d rounds, with the least and the largest.",
		strings.Join(os.Args[1:], " "), strings.Join(measured, ", "), machine(), disk, runtime.Version(), c.rounds)
	for _, n := range c.notes {
		fmt.Printf(" %s.", strings.ToUpper(n[:1])+n[1:])
	}
	fmt.Print("\n\n")
}
