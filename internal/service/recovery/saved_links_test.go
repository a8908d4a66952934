package recovery

import (
	"log/slog"
	"testing"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// The survivors know a link for all names, which the saved metadata lack.
func TestWhichSavedTopicsAreLeftToALink(t *testing.T) {
	const copying, promoted = `{"stage":"copying"}`, `{"stage":"promoted"}`
	store, err := objstore.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f := Founding{Store: store, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler)}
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
		"promoted, without its records":  {"known", `{"stage":"promoted","ends":[5]}`, 1, true},
		"a new topic":                    {"new", "null", 2, false},
		"a known mirror, saved by 0.4.0": {"known", "", 1, true},
		"a new topic, saved by 0.4.0":    {"new", "", 2, true},
	} {
		b := metadata.NewBuilder(metadata.Empty())
		b.PutLink("l", &metadata.Link{LinkSettings: metadata.LinkSettings{Topics: ".*"}})
		b.PutTopic(&metadata.Topic{Name: "known", ID: uuid.UUID{1}, Mirror: &metadata.Mirror{Link: "l", Stage: metadata.Copying}})
		saved := objformat.Topic{Name: c.topic, ID: uuid.UUID{c.id}, Partitions: make([]objformat.Pin, 1), Mirror: []byte(c.mirror)}
		img := b.Build()
		later := savedMetadata{img: metadata.Empty(), topics: []objformat.Topic{saved}}
		later.released = f.releasedTopics(t.Context(), img, later.topics)
		img = later.addTo(img)
		got := img.TopicsByID.At(saved.ID)
		if left := got == nil || got.Mirror.ReadOnly(); left != c.left {
			t.Errorf("%s: the topic is %+v", name, got)
		}
		if stays := img.Links["l"] != nil; stays != c.left {
			t.Errorf("%s: the link stays: %v", name, stays)
		}
	}
}

func TestCompareWithPromotion(t *testing.T) {
	m := &metadata.Mirror{Ends: []int64{5, 7}, Skip: 100}
	for name, c := range map[string]struct {
		ends           []int64
		whole, written bool
	}{
		"no lists":                   {[]int64{0, 0}, false, false},
		"one lacks its gap":          {[]int64{105, 7}, false, false},
		"as at the promotion":        {[]int64{105, 107}, true, false},
		"later records":              {[]int64{106, 107}, true, true},
		"one ahead and one behind":   {[]int64{106, 3}, false, true},
		"records in a new partition": {[]int64{0, 0, 1}, false, true},
		"an unreadable list":         {[]int64{105, unknownEnd}, false, true},
	} {
		if whole, written := compareWithPromotion(c.ends, m); whole != c.whole || written != c.written {
			t.Errorf("%s: whole is %v, and written is %v", name, whole, written)
		}
	}
}
