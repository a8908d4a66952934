package recovery

import (
	"testing"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestOnlyLaterMetadataOfTheSameHistoryCount(t *testing.T) {
	survivors := &metadata.Image{ClusterID: "c", Index: 5}
	for name, saved := range map[string]*metadata.Image{
		"later":               {ClusterID: "c", Index: 6},
		"as old":              {ClusterID: "c", Index: 5},
		"another cluster":     {ClusterID: "d", Index: 6},
		"another incarnation": {ClusterID: "c", Index: 6, Incarnation: 1},
	} {
		if got := (savedMetadata{img: saved}).follows(survivors); got != (name == "later") {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSavedTopicsAreAddedUnlessALinkCreatesThem(t *testing.T) {
	b := metadata.NewBuilder(metadata.Empty())
	first := &metadata.Partition{Group: b.TakeGroup()}
	b.PutTopic(&metadata.Topic{Name: "grown", ID: uuid.UUID{1}, Partitions: []*metadata.Partition{first}})
	b.PutLink("l", &metadata.Link{LinkSettings: metadata.LinkSettings{Topics: ".*"}})
	saved := savedMetadata{img: metadata.Empty()}
	for i, name := range []string{"grown", "mirror", metadata.OffsetsTopic} {
		saved.topics = append(saved.topics, objformat.Topic{Name: name, ID: uuid.UUID{byte(1 + i)}, Replication: 3, Partitions: make([]objformat.Pin, 2)})
	}
	img := saved.addTo(b.Build())
	if grown := img.Topics.At("grown").Partitions; len(grown) != 2 || grown[0] != first || grown[1].Wanted != 3 {
		t.Errorf("the grown topic has %+v", grown)
	}
	if offsets := img.Topics.At(metadata.OffsetsTopic); offsets == nil || !offsets.Internal {
		t.Errorf("the topic of groups is %+v", offsets)
	}
	if img.Topics.At("mirror") != nil {
		t.Error("a mirror has become an ordinary topic")
	}
}
