//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// The load of a probe. The clients in Python and Java have the same partitions and size.
const (
	probePartitions = 12
	recordBytes     = 1000
	recordInterval  = time.Second / 120
)

const (
	// warmUp is how long a probe runs before anything counts.
	warmUp = 5 * time.Second
	// javaWarmUp is the further time that Kafka gets, in which Java compiles it.
	javaWarmUp = 20 * time.Second
	// grace is how long a probe waits for missing records after it has sent the last.
	grace = 10 * time.Second
)

// stage is a point on a record's way.
type stage int

const (
	acknowledged stage = iota
	read
)

// record has the times of one record. A stage that it has not reached has the zero time.
type record struct {
	due     time.Time
	reached [read + 1]time.Time
}

// probe writes numbered records at a steady rate, and notes when each reaches a stage. Times count
// from the moment at which a record was due, so a client that blocks hides no delay.
type probe struct {
	name string
	send func(number int) error
	stop func() // ends the sending, and waits for that

	mu      sync.Mutex
	records []record
}

// startProbe starts a client, and begins the steady load once each partition has delivered a record.
func (l *lab) startProbe(ctx context.Context, start client, cfg clientConfig) (*probe, error) {
	p := &probe{name: cfg.topic}
	var err error
	if p.send, err = start(ctx, l, cfg, p.note); err != nil {
		return nil, err
	}
	for range probePartitions {
		if err := p.next(time.Now()); err != nil {
			return nil, err
		}
	}
	if err := poller.Retry(ctx, p.complete); err != nil {
		return nil, err
	}
	sending, cancel := context.WithCancel(ctx)
	var sender sync.WaitGroup
	sender.Go(func() {
		for due := time.Now(); sleep(sending, time.Until(due)) == nil; due = due.Add(recordInterval) {
			if err := p.next(due); err != nil {
				l.fail(err)
			}
		}
	})
	p.stop = func() {
		cancel()
		sender.Wait()
	}
	return p, nil
}

func (p *probe) next(due time.Time) error {
	p.mu.Lock()
	number := len(p.records)
	p.records = append(p.records, record{due: due})
	p.mu.Unlock()
	return p.send(number)
}

// note takes the first time at which a record reaches a stage.
func (p *probe) note(s stage, number int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at := &p.records[number].reached[s]; at.IsZero() {
		*at = time.Now()
	}
}

// complete returns an error unless all records were acknowledged and read.
func (p *probe) complete() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.records {
		if slices.ContainsFunc(r.reached[:], time.Time.IsZero) {
			return errors.New("records of " + p.name + " are missing")
		}
	}
	return nil
}

// finish stops the probes, waits for late records, and logs the times of each second after began.
func (l *lab) finish(ctx context.Context, began time.Time, probes ...*probe) error {
	for _, p := range probes {
		p.stop()
	}
	ended := time.Now()
	waiting, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	for _, p := range probes {
		_ = poller.Retry(waiting, p.complete) // missing records are a result
		text := fmt.Appendf(nil, "second 0 is %s\n", began.Format(time.RFC3339Nano))
		for at := began.Add(-warmUp); at.Before(ended); at = at.Add(time.Second) {
			acks := p.delays(acknowledged, at, at.Add(time.Second))
			reads := p.delays(read, at, at.Add(time.Second))
			text = fmt.Appendf(text, "%v: p50/p90/max acknowledged %v/%v/%v, read %v/%v/%v\n", at.Sub(began),
				acks.at(.5), acks.at(.9), acks.at(1), reads.at(.5), reads.at(.9), reads.at(1))
		}
		if err := os.WriteFile(filepath.Join(l.logDir, p.name+"-seconds.log"), text, 0o644); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// delays returns how long the records that were due in a period took to reach a stage.
func (p *probe) delays(s stage, from, to time.Time) delays {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all delays
	for _, r := range p.records {
		switch {
		case r.due.Before(from) || !r.due.Before(to):
		case r.reached[s].IsZero():
			all = append(all, delay{took: time.Since(r.due), missing: true})
		default:
			all = append(all, delay{took: r.reached[s].Sub(r.due)})
		}
	}
	return all
}

// slowest returns the longest delay since a fault began. It includes the records that were on their
// way then.
func (p *probe) slowest(s stage, began time.Time) string {
	return p.delays(s, began.Add(-time.Second), time.Now()).at(1)
}
