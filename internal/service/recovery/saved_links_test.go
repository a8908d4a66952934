package recovery

import (
	"testing"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// The survivors know a link for all names, which the saved metadata lack.
func TestWhichSavedTopicsAreLeftToALink(t *testing.T) {
	const copying, promoted = `{"stage":"copying"}`, `{"stage":"promoted"}`
	for name, c := range map[string]struct {
		topic, mirror string
		id            byte
		left          bool
	}{
		"a known mirror":                 {"known", copying, 1, true},
		"a new mirror":                   {"new", copying, 2, true},
		"a known mirror, promoted":       {"known", promoted, 1, false},
		"a new mirror, promoted":         {"new", promoted, 2, false},
		"a topic in a mirror's place":    {"known", "null", 2, false},
		"a new topic":                    {"new", "null", 2, false},
		"a known mirror, saved by 0.4.0": {"known", "", 1, true},
		"a new topic, saved by 0.4.0":    {"new", "", 2, true},
	} {
		b := metadata.NewBuilder(metadata.Empty())
		b.PutLink("l", &metadata.Link{LinkSettings: metadata.LinkSettings{Topics: ".*"}})
		b.PutTopic(&metadata.Topic{Name: "known", ID: uuid.UUID{1}, Mirror: &metadata.Mirror{Link: "l", Stage: metadata.Copying}})
		saved := objformat.Topic{Name: c.topic, ID: uuid.UUID{c.id}, Partitions: make([]objformat.Pin, 1), Mirror: []byte(c.mirror)}
		img := savedMetadata{img: metadata.Empty(), topics: []objformat.Topic{saved}}.addTo(b.Build())
		got := img.TopicsByID.At(saved.ID)
		if left := got == nil || got.Mirror.ReadOnly(); left != c.left {
			t.Errorf("%s: the topic is %+v", name, got)
		}
		if stays := img.Links["l"] != nil; stays != c.left {
			t.Errorf("%s: the link stays: %v", name, stays)
		}
	}
}
