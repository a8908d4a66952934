package recovery

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// The survivors may have missed any change of a link, and one rule covers them all: a mirror stays read-only unless a
// survivor knows of its promotion, and its link is paused until the operator decides. Meanwhile the mirror is recovered
// from the bucket like any other topic (needsList).

const missedPromotion = "it had been promoted before the cluster was recovered"

// recoveredMirror returns the Mirror that a topic from the bucket's metadata has after the recovery. known is the
// topic's Mirror in the survivors' metadata. Both known and the result may be nil.
func recoveredMirror(known *metadata.Mirror, t objformat.Topic) *metadata.Mirror {
	var saved *metadata.Mirror
	if json.Unmarshal(t.Mirror, &saved) != nil || saved == nil {
		return known
	}
	if saved.Follows() {
		return saved
	}
	m := metadata.Mirror{Link: saved.Link, Cluster: saved.Cluster, Topic: saved.Topic, Round: saved.Round}
	if known != nil && known.Round == saved.Round {
		if !known.Follows() {
			return known
		}
		m = *known
	}
	m.Version = saved.Version
	return m.Next(metadata.Copying, missedPromotion)
}

// pauseMirrors pauses the links of all mirrors in img, and returns the new image and the mirrors. The source may have
// been emptied after a promotion, and a running mirror would then delete its records too. A deleted link is created
// again, because a promotion needs it. That link keeps its settings if it is in known, which holds the survivors'
// links.
func pauseMirrors(img *metadata.Image, known map[string]*metadata.Link) (_ *metadata.Image, mirrors []*metadata.Topic) {
	b := metadata.NewBuilder(img)
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		t := *img.Topics.At(name)
		m := t.Mirror
		if !m.ReadOnly() {
			continue
		}
		if m.Stage == metadata.Draining {
			t.Mirror = m.Next(metadata.Copying, "its promotion was given up: the cluster was recovered")
			b.PutTopic(&t)
		}
		link := *cmp.Or(b.Link(m.Link), known[m.Link], &metadata.Link{Cluster: m.Cluster, Version: 1})
		link.Paused = true
		link.Promoted = slices.DeleteFunc(slices.Clone(link.Promoted), func(promoted string) bool { return promoted == name })
		b.PutLink(m.Link, &link)
		mirrors = append(mirrors, &t)
	}
	return b.Build(), mirrors
}
