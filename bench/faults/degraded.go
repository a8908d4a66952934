//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// promised is the time after which a degraded node must not slow down any client, and the status must name it.
const promised = 10 * time.Second

func degradedTable() table {
	return table{
		header:   []string{"fault", "system", "p90 after 10 s", "slowest record", "`cluster status` after 10 s"},
		systems:  chronik + "," + kafka,
		duration: 30 * time.Second,
		python:   true,
		rows: []row{
			degradedRow("none", "none", noFault),
			degradedRow("stopped", "it is killed", kill),
			degradedRow("syncs", "each sync takes 400 ms", slowSyncs),
			degradedRow("writes", "each write to a file takes 200 ms", slowFiles(writeCalls, 200*time.Millisecond)),
			degradedRow("hang", "its disk hangs", slowFiles(writeCalls+","+syncCalls, time.Hour)),
			degradedRow("starved", "it runs for a tenth of the time", starve),
			degradedRow("loss", "15 % of the packets to it are lost", losePackets),
			degradedRow("mtu", "only small packets pass between it and its peers", loseLargePackets),
			degradedRow("cut", "clients reach it, and peers do not", cutFromPeers),
			degradedRow("link", "the link to one peer is down", cutOneLink),
		},
	}
}

func degradedRow(name, title string, f fault) row {
	return row{name, func(ctx context.Context, l *lab) error { return l.measureDegraded(ctx, title, f) }}
}

func (l *lab) measureDegraded(ctx context.Context, title string, f fault) error {
	if l.duration <= promised {
		return fmt.Errorf("-duration must be above %v", promised)
	}
	if err := addHosts(ctx, nodeIDs); err != nil {
		return err
	}
	c, err := l.startCluster(ctx, nodeIDs)
	if err != nil {
		return err
	}
	cfg := clientConfig{brokers: c.Brokers(), topic: "probe"}
	if err := c.createTopic(ctx, cfg.topic, probePartitions, nodeIDs); err != nil {
		return err
	}
	if l.group {
		if cfg.group, err = c.groupAt(ctx, l.node, cfg.topic); err != nil {
			return err
		}
	}
	p, err := l.startProbe(ctx, librdkafka(), cfg)
	if err != nil {
		return err
	}
	began, err := l.harm(ctx, c, f)
	if err != nil {
		return err
	}
	early := l.statusAfter(ctx, c, promised)
	late := l.statusAfter(ctx, c, l.duration)
	if err := sleep(ctx, l.duration); err != nil {
		return err
	}
	if err := l.finish(ctx, began, p); err != nil {
		return err
	}
	ended := began.Add(l.duration)
	p90 := p.delays(read, began.Add(promised), ended).at(.9)
	status := <-early
	if last := <-late; last != status {
		status += " At the end: " + last
	}
	printCells(title, l.system, p90, p.slowest(read, began), status)
	return context.Cause(ctx)
}

// harm waits for the warm-up, gives the chosen node a fault, and returns when that began.
func (l *lab) harm(ctx context.Context, c *cluster, f fault) (time.Time, error) {
	wait := warmUp
	if l.system == kafka {
		wait += javaWarmUp
	}
	if err := sleep(ctx, wait); err != nil {
		return time.Time{}, err
	}
	l.faulty.Store(true)
	began := time.Now()
	return began, f(ctx, l, c.Node(int32(l.node)))
}

// statusAfter asks a healthy node for the cluster's status after a wait, and delivers its findings.
func (l *lab) statusAfter(ctx context.Context, c *cluster, wait time.Duration) <-chan string {
	result := make(chan string, 1)
	go func() {
		defer close(result)
		if l.system != chronik || sleep(ctx, wait) != nil {
			return
		}
		asked := c.Node(int32(l.peers()[0]))
		cmd := exec.CommandContext(ctx, filepath.Join(l.bin, "chronik"), "-b", asked.Kafka, "cluster", "status", "-o", "json")
		var complaint strings.Builder
		cmd.Stderr = &complaint
		began := time.Now()
		out, exit := cmd.Output() // the command also fails if it finds a fault
		if err := os.WriteFile(filepath.Join(l.logDir, fmt.Sprintf("status-%v.json", wait)), out, 0o644); err != nil {
			l.fail(err)
		}
		said, err := findings(out)
		if err != nil {
			said = fmt.Sprintf("no answer: %v: %q", exit, complaint.String())
		}
		if took := time.Since(began); took > time.Second {
			said += fmt.Sprintf(" (The command took %v.)", took.Round(time.Second))
		}
		result <- said
	}()
	return result
}

// findings returns the findings of a status in JSON as one line.
func findings(status []byte) (string, error) {
	var report struct{ Findings []struct{ What string } }
	if err := json.Unmarshal(status, &report); err != nil {
		return "", err
	}
	if len(report.Findings) == 0 {
		return "All is well.", nil
	}
	var words []string
	for _, f := range report.Findings {
		words = append(words, strings.Fields(f.What)...)
	}
	return strings.Join(words, " "), nil
}
