package link

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Status implements broker.Links. It asks the nodes of this cluster, and not the source.
func (s *Service) Status(ctx context.Context, q adminapi.LinkQuery) []adminapi.LinkStatus {
	img := s.Image()
	out := []adminapi.LinkStatus{}
	for _, name := range linkNames(img, q.Stored) {
		if q.Name == "" || q.Name == name {
			out = append(out, s.linkStatus(ctx, img, name, q))
		}
	}
	return out
}

// linkNames returns the sorted names of all links. withDeleted adds the deleted links that topics still refer to.
func linkNames(img *metadata.Image, withDeleted bool) []string {
	names := slices.Collect(maps.Keys(img.Links))
	if withDeleted {
		for _, t := range img.Topics.All() {
			if t.Mirror != nil {
				names = append(names, t.Mirror.Link)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (s *Service) linkStatus(
	ctx context.Context, img *metadata.Image, name string, q adminapi.LinkQuery,
) adminapi.LinkStatus {
	topics := topicsOf(img, name, metadata.Copying, metadata.Draining, metadata.Promoting, metadata.Promoted)
	var found Response
	if !q.Stored {
		found = s.survey(ctx, name, topics)
	}
	l := cmp.Or(img.Links[name], &metadata.Link{})
	stored := slices.DeleteFunc(slices.Clone(l.Copied), func(a auth.ACL) bool { return !img.ACLs.Has(a) })
	denials, grants := unmatchedACLs(stored, img.GroupsEnabled())
	st := adminapi.LinkStatus{
		Name:         name,
		LinkSettings: l.LinkSettings,
		Paused:       l.Paused,
		Problems:     append(found.Problems, denials...),
		Notes:        slices.Concat(found.Notes, grants, failoverNotes(img, name, l, topics), validationNotes(img, name)),
		Obstacles:    found.Obstacles,
		Mirrors:      []adminapi.MirrorStatus{},
	}
	for _, t := range topics {
		st.Mirrors = append(st.Mirrors, mirrorStatus(t, found.Reports, q.Name != ""))
	}
	return st
}

// mirrorStatus sums up the reports on a topic's partitions. withPartitions also lists them.
func mirrorStatus(t *metadata.Topic, all reports, withPartitions bool) adminapi.MirrorStatus {
	st := adminapi.MirrorStatus{Name: t.Name, Mirror: *t.Mirror}
	for _, p := range t.Partitions {
		if !t.Mirror.ReadOnly() && int(p.Index) >= len(t.Mirror.Ends) {
			break // The partition was added after the promotion.
		}
		r, ok := all.of(t, p.Index)
		_, led := all[p.Group]
		switch {
		case ok:
		case led && !t.Mirror.ReadOnly(): // A recovery has restored the partition from object storage.
			r = report{Copied: t.Mirror.Ends[p.Index]}
		default:
			r = report{Copied: -1, Progress: adminapi.Progress{Waits: "no leader in this cluster reports on it"}}
		}
		if withPartitions {
			listed := adminapi.MirrorPartition{Index: p.Index, End: r.Copied, Progress: r.Progress}
			st.Partitions = append(st.Partitions, listed)
		}
		r.Failure = aboutPartition(p.Index, r.Failure)
		r.Waits = aboutPartition(p.Index, r.Waits)
		st.Add(r.Progress)
	}
	return st
}

// aboutPartition names a partition before a reason, unless the reason is empty.
func aboutPartition(index int32, reason string) string {
	if reason == "" {
		return ""
	}
	return fmt.Sprintf("partition %d: %s", index, reason)
}

// Metrics are a node's metrics of a link.
type Metrics struct {
	Link string
	// Progress and Failed are about the partitions that the node leads.
	adminapi.Progress
	Failed int
	// Problems is 0 on all nodes but the controller's.
	Problems int
	// Bytes counts the bytes of fetched batches.
	Bytes int64
}

// Metrics returns the metrics of all links.
func (s *Service) Metrics() []Metrics {
	var all []Metrics
	for name := range s.Image().Links {
		all = append(all, s.linkMetrics(name))
	}
	return all
}

func (s *Service) linkMetrics(name string) Metrics {
	out := Metrics{Link: name}
	if r := s.running(name); r != nil {
		problems, _ := r.findings.list()
		out.Problems = len(problems)
		out.Bytes = r.bytes.Load()
	}
	for _, m := range s.ledMirrors() {
		at := m.p.Mirror().Position()
		if m.meta.Link != name || !at.Active {
			continue
		}
		progress := m.progress(&at)
		out.Add(progress)
		if progress.Failure != "" {
			out.Failed++
		}
	}
	return out
}
