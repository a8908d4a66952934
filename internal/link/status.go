package link

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/metadata"
)

// outcome is what the last pass of one of a driver's duties has found.
type outcome struct{ problems, notes []string }

// problem adds an error, unless it is nil, and reports whether it has.
func (o *outcome) problem(about string, err error) bool {
	if err != nil {
		o.problems = append(o.problems, about+": "+err.Error())
	}
	return err != nil
}

func (o *outcome) note(format string, args ...any) {
	o.notes = append(o.notes, fmt.Sprintf(format, args...))
}

// some shortens a list for people.
func some(lines []string) []string {
	const most = 20
	if len(lines) <= most {
		return lines
	}
	return append(lines[:most:most], fmt.Sprintf("and %d more", len(lines)-most))
}

type duty int

const (
	dutyTopics duty = iota
	dutyOffsets
	dutyDraining
	dutyPromoting
	duties
)

// findings has the outcome of each duty.
type findings struct {
	log  *slog.Logger
	mu   sync.Mutex
	last [duties]outcome
}

// set replaces an outcome, and logs its new problems.
func (f *findings) set(d duty, o outcome) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range some(o.problems) {
		if !slices.Contains(f.last[d].problems, p) {
			f.log.Warn("a link has a problem", "problem", p)
		}
	}
	f.last[d] = outcome{some(o.problems), some(o.notes)}
}

func (f *findings) list() (problems, notes []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range f.last {
		problems, notes = append(problems, o.problems...), append(notes, o.notes...)
	}
	return slices.Compact(problems), notes
}

// Status implements broker.Links. It asks the nodes, and not the source.
func (s *Service) Status(ctx context.Context, q metadata.LinkQuery) []metadata.LinkStatus {
	img, out := s.Image(), []metadata.LinkStatus{}
	names := slices.Collect(maps.Keys(img.Links))
	if q.Stored {
		for _, t := range img.Topics.All() {
			if t.Mirror != nil {
				names = append(names, t.Mirror.Link)
			}
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if name != cmp.Or(q.Name, name) {
			continue
		}
		var found Answer
		topics := topicsOf(img, name, metadata.Copying, metadata.Draining, metadata.Promoting, metadata.Promoted)
		if !q.Stored {
			found = s.survey(ctx, name, topics)
		}
		l := cmp.Or(img.Links[name], &metadata.Link{})
		st := metadata.LinkStatus{Name: name, LinkSettings: l.LinkSettings, Paused: l.Paused, Problems: found.Problems, Notes: found.Notes, Mirrors: []metadata.MirrorStatus{}}
		for _, t := range topics {
			st.Mirrors = append(st.Mirrors, describe(t, found.Reports, q.Name != ""))
		}
		out = append(out, st)
	}
	return out
}

func describe(t *metadata.Topic, all reports, partitions bool) metadata.MirrorStatus {
	st := metadata.MirrorStatus{Name: t.Name, Mirror: *t.Mirror}
	for _, p := range t.Partitions {
		if !t.Mirror.ReadOnly() && int(p.Index) >= len(t.Mirror.Ends) {
			break
		}
		r, ok := all.of(t, p.Index)
		if !ok {
			r = report{Copied: -1, Progress: metadata.Progress{Waits: "no leader in this cluster reports on it"}}
		}
		if partitions {
			st.Partitions = append(st.Partitions, metadata.MirrorPartition{Index: p.Index, End: r.Copied, Progress: r.Progress})
		}
		for _, why := range []*string{&r.Failure, &r.Waits} {
			if *why != "" {
				*why = fmt.Sprintf("partition %d: %s", p.Index, *why)
			}
		}
		st.Add(r.Progress)
	}
	return st
}

// Figures are a node's metrics of a link.
type Figures struct {
	Link string
	metadata.Progress
	Failed, Problems int
	Bytes            int64
}

// Figures returns the figures of all links.
func (s *Service) Figures() (out []Figures) {
	for name := range s.Image().Links {
		f := Figures{Link: name}
		if r := s.running(name); r != nil {
			problems, _ := r.findings.list()
			f.Problems, f.Bytes = len(problems), r.bytes.Load()
		}
		for _, m := range s.led() {
			if at := m.p.Mirror().Position(); m.of.Link == name && at.Active {
				p := m.progress(&at)
				if f.Add(p); p.Failure != "" {
					f.Failed++
				}
			}
		}
		out = append(out, f)
	}
	return out
}
