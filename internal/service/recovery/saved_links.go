package recovery

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// ofLinks returns a test for the topics that are mirrors in img, or that its links would create.
func ofLinks(img *metadata.Image) func(topic string) bool {
	reserved := img.Reserved()
	return func(topic string) bool {
		if known := img.Topics.At(topic); known != nil {
			return known.Mirror.ReadOnly()
		}
		return reserved(topic) && !metadata.IsInternal(topic)
	}
}

// releasedTopics decides which saved topics no link is to copy, although the survivors' metadata img
// would leave them to one. The result is for savedMetadata.released.
func (f *Founding) releasedTopics(ctx context.Context, img *metadata.Image, saved []objformat.Topic) map[string]*metadata.Mirror {
	released := map[string]*metadata.Mirror{}
	ofLink := ofLinks(img)
	var promoted []objformat.Topic
	for _, t := range saved {
		var m *metadata.Mirror
		// Release 0.4.0 does not say whether a topic is a mirror.
		if !ofLink(t.Name) || json.Unmarshal(t.Mirror, &m) != nil || m.ReadOnly() {
			continue
		}
		released[t.Name] = m
		if m != nil {
			promoted = append(promoted, t)
		}
	}
	for i, ends := range f.savedEnds(ctx, promoted) {
		name := promoted[i].Name
		switch whole, written := compareWithPromotion(ends, released[name]); {
		case whole:
		case written:
			f.Logger.Warn("a promoted topic may lack records that its former source still has", "topic", name)
			released[name].Failed = true
			released[name].Note = "after a recovery it may lack records that its former source still has"
		case released[name].Forced:
			// Its source is lost. The promotion ends again, with the best log, and leaves out its offsets again.
			released[name].Stage = metadata.Promoting
		default:
			f.Logger.Warn("a promoted topic is a mirror again, because the bucket lacks its records: resume its link if the source has them, and promote it again", "topic", name)
			delete(released, name)
		}
	}
	return released
}

// unknownEnd is the end of a list that can't be read.
const unknownEnd = -1

// savedEnds returns where the newest lists end, for each topic and partition.
func (f *Founding) savedEnds(ctx context.Context, topics []objformat.Topic) [][]int64 {
	type place struct{ topic, partition int }
	var places []place
	ends := make([][]int64, len(topics))
	for i, t := range topics {
		ends[i] = make([]int64, len(t.Partitions))
		for p := range t.Partitions {
			places = append(places, place{i, p})
		}
	}
	_ = objformat.Parallel(f.Clock, len(places), parallelLookups, func(i int) error {
		at := places[i]
		saved, _, err := objformat.NewestList(ctx, f.Store, objformat.FolderOf(topics[at.topic].ID, int32(at.partition)))
		if err != nil {
			saved.List.End = unknownEnd
		}
		ends[at.topic][at.partition] = saved.List.End
		return nil // One unreadable list must not hide the others.
	})
	return ends
}

// compareWithPromotion says whether lists with some ends have all that a topic had at its promotion,
// and whether they may have records from after it. If neither holds, a mirror gets more records back.
func compareWithPromotion(ends []int64, m *metadata.Mirror) (whole, written bool) {
	whole = true
	for i, end := range ends {
		var promotedAt int64 // It is 0 for a partition that was added later.
		if i < len(m.Ends) {
			promotedAt = m.Ends[i] + m.Skip
		}
		whole = whole && end >= promotedAt
		written = written || end > promotedAt || end == unknownEnd
	}
	return whole, written
}

// updateLinks tells the links of img which topics were promoted, and which of the saved ACLs and configs
// they have copied. Otherwise these would stay after the source has removed them.
//
// left are the topics that need their links. A link that was deleted later is removed unless it is
// needed. It is paused if it was deleted or one of these topics was promoted, because the source may
// have been emptied since, and a mirror would follow that.
func (s savedMetadata) updateLinks(b *metadata.Builder, img *metadata.Image, left []string) {
	for name, known := range img.Links {
		needed := topicsOfLink(img, name, left)
		isNeeded := func(topic string) bool { return needed[topic] }
		next := *known
		switch saved := s.img.Links[name]; {
		case saved != nil && saved.Cluster == known.Cluster:
			promoted := slices.DeleteFunc(slices.Concat(known.Promoted, saved.Promoted), isNeeded)
			slices.Sort(promoted)
			next.Promoted = slices.Compact(promoted)
			next.Paused = known.Paused || slices.ContainsFunc(saved.Promoted, isNeeded)
			next.Copied = saved.Copied
			next.GroupConfigs = saved.GroupConfigs
			b.PutLink(name, &next)
		case len(needed) > 0:
			next.Paused = true
			b.PutLink(name, &next)
		default:
			b.PutLink(name, nil)
		}
	}
}

// topicsOfLink returns those of some topics that belong to a link of img. All of them pass ofLinks.
func topicsOfLink(img *metadata.Image, link string, topics []string) map[string]bool {
	selects := img.Links[link].Selects()
	found := map[string]bool{}
	for _, name := range topics {
		if t := img.Topics.At(name); t != nil && t.Mirror.Link == link || t == nil && selects(name) {
			found[name] = true
		}
	}
	return found
}
