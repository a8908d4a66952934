package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// warmUpMix lists the rows that systems run before they are measured: their code has to be
// compiled, and their files to be there.
var warmUpMix = []string{"fleet", "produce", "fleet-500", "produce-100b", "latency-20k", "consume", "produce-100p", "e2e", "lz4", "connections", "latency"}

// warmUpRows returns the mix for a comparison of some rows. It has share groups only if those rows do.
func warmUpRows(measured []row) ([]row, error) {
	names := warmUpMix
	if slices.ContainsFunc(measured, func(r row) bool { return strings.HasPrefix(r.name, "queue") }) {
		names = slices.Concat([]string{"queue", "queue-e2e"}, names)
	}
	return chosen(strings.Join(names, ","))
}

// warmUpOf returns how long a system is warmed.
func (c *comparison) warmUpOf(s *system) time.Duration {
	if s.column == theirs {
		return c.warmUp
	}
	return c.warmUp / 6
}

// warm has a system do a mix of everything, in all of its modes, for the time that it needs.
func (c *comparison) warm(ctx context.Context, s *system) error {
	if s.onVolumes && s.column == ours {
		c.logf("filling the write-ahead logs of %s", s.name)
		if err := s.resume(ctx); err != nil {
			return err
		}
		return errors.Join(primeLog(ctx, s.cluster, c.warmUp), s.pause())
	}

	d := c.warmUpOf(s)
	c.logf("warming %s for %v", s.name, d)
	mix, err := warmUpRows(c.rows)
	if err != nil {
		return err
	}

	for end, i := time.Now().Add(d), 0; time.Now().Before(end); i++ {
		r := mix[i%len(mix)]
		r.tls = s.tls
		turns := slices.DeleteFunc(c.columnsOf(r), func(t turn) bool { return t.system != s })
		if len(turns) == 0 {
			continue // not for this system
		}
		t := turns[i/len(mix)%len(turns)]
		_, err = c.turn(ctx, t, r, map[string]string{"duration": "4s"})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			c.fail(t.column, r.name+" while warming up", err)
		}
	}
	return nil
}

// settles says whether a system is Kafka and has a row that measures latency.
func (c *comparison) settles(s *system) bool {
	return s.column == theirs && c.warmUp > 0 && slices.ContainsFunc(c.rows, func(r row) bool {
		return (r.tls || c.tls) == s.tls && (r.workload() == "latency" || strings.HasSuffix(r.workload(), "e2e"))
	})
}

// settle sends single records through Kafka until their latency is steady, for three times the
// warm-up at most. At full speed its compiler gets too little CPU time to finish.
func (c *comparison) settle(ctx context.Context, s *system) error {
	if !c.settles(s) {
		return nil
	}
	err := c.settleBy(ctx, s, "e2e")
	if err == nil && slices.ContainsFunc(c.rows, func(r row) bool { return r.name == "queue-e2e" }) {
		err = c.settleBy(ctx, s, "queue-e2e")
	}
	return err
}

// settleBy repeats a row until its latency is steady.
func (c *comparison) settleBy(ctx context.Context, s *system, name string) error {
	r, err := named(name)
	if err != nil {
		return err
	}
	var medians []float64
	for end := time.Now().Add(3 * c.warmUp); !steady(medians); {
		if time.Now().After(end) {
			c.notes = append(c.notes, fmt.Sprintf("the latency of %s was still falling", s.name))
			return nil
		}
		figures, err := c.turn(ctx, turn{column: s.column, system: s}, r, map[string]string{"duration": "15s"})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			c.fail(s.column, r.name+" while warming up", err)
			return nil
		}
		medians = append(medians, figures[0].value)
	}
	return nil
}

// steady says whether the last four latencies are less than a tenth below the four before.
func steady(latencies []float64) bool {
	n := len(latencies)
	return n >= 8 && median(latencies[n-4:]) > 0.9*median(latencies[n-8:n-4])
}
