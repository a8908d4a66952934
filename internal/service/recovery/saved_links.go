package recovery

import (
	"encoding/json"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// promotionOf says whether clients could write to a saved topic, so that no source has its records.
// That is not known of a topic that release 0.4.0 has saved. promotion is nil unless the topic is a
// promoted mirror.
func promotionOf(t objformat.Topic) (promotion *metadata.Mirror, writable bool) {
	if json.Unmarshal(t.Mirror, &promotion) != nil || promotion.ReadOnly() {
		return nil, false
	}
	return promotion, true
}

// updateLinks tells the links of img which topics were promoted, and which of the saved ACLs and configs
// they have copied. Otherwise these would stay after the source has removed them.
//
// It removes a link that was deleted later, unless the link is to bring one of the topics in left up to date.
func (s savedMetadata) updateLinks(b *metadata.Builder, img *metadata.Image, left []string) {
	for name, known := range img.Links {
		selects := known.Selects()
		copies := func(topic string) bool {
			if t := img.Topics.At(topic); t != nil {
				return t.Mirror.Link == name
			}
			return selects(topic)
		}
		switch saved := s.img.Links[name]; {
		case saved != nil && saved.Cluster == known.Cluster:
			next := *known
			next.Promoted = slices.Concat(known.Promoted, saved.Promoted)
			slices.Sort(next.Promoted)
			next.Promoted = slices.Compact(next.Promoted)
			next.Copied = saved.Copied
			next.GroupConfigs = saved.GroupConfigs
			b.PutLink(name, &next)
		case !slices.ContainsFunc(left, copies):
			b.PutLink(name, nil)
		}
	}
}
