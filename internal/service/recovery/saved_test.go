package recovery

import (
	"cmp"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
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

func TestARecoveryTakesTheSavedPolicies(t *testing.T) {
	survivors := metadata.Empty()
	survivors.Policies = policy.NewSet(policy.Policy{Prefix: "deleted"})
	saved := savedMetadata{img: metadata.Empty()}
	saved.img.Policies = policy.NewSet(policy.Policy{Prefix: "later"})

	img := controller.Rebootstrap(saved.addTo(survivors), 1, 1, []int32{1})
	if all := img.Policies.All(); len(all) != 1 || all[0].Prefix != "later" {
		t.Errorf("the recovered cluster has %v", all)
	}
}

func imageWithTopics(names ...string) *metadata.Image {
	b := metadata.NewBuilder(metadata.Empty())
	for i, name := range names {
		b.PutTopic(&metadata.Topic{Name: name, ID: uuid.UUID{byte(1 + i)}, Partitions: []*metadata.Partition{{Group: b.TakeGroup()}}})
	}
	return b.Build()
}

// The topic may have been created again while a backup of release 0.4.0 was uploading.
func TestOnlyABackupOfOneMomentReplacesTheSurvivorsTopics(t *testing.T) {
	store, err := objstore.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	later := *metadata.Empty()
	later.Index = 9
	encoded, err := controller.EncodeImage(&later)
	m := objformat.Manifest{Image: encoded, Topics: []objformat.Topic{{Name: "t", ID: uuid.UUID{9}, Partitions: make([]objformat.Pin, 1)}}}
	backup := objformat.Backup{Name: "b", Began: time.Now()}
	f := BootstrapConfig{Store: store, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Stage: func(string) {}}
	for _, state := range []objformat.State{objformat.Begun, objformat.Done, objformat.Moment} {
		if err := cmp.Or(err, objformat.Put(t.Context(), store, backup.Key(state), m)); err != nil {
			t.Fatal(err)
		}
		got := f.withBucket(t.Context(), imageWithTopics("t")).Topics.At("t")
		if replaced := got.ID == m.Topics[0].ID; replaced != (state == objformat.Moment) {
			t.Errorf("%s: the topic has the id %v", state, got.ID)
		}
	}
}

func TestADeletedTopicDoesNotReturnWithoutItsACLs(t *testing.T) {
	img := savedMetadata{img: metadata.Empty()}.addTo(imageWithTopics("secret", metadata.TransactionTopic))
	if got := slices.Sorted(img.Topics.Keys()); !slices.Equal(got, []string{metadata.TransactionTopic}) {
		t.Errorf("the topics are %q", got)
	}
}

func TestALinkStillOwnsTheSavedACLsAndConfigsThatItHasCopied(t *testing.T) {
	withLink := func(l *metadata.Link) *metadata.Image {
		b := metadata.NewBuilder(metadata.Empty())
		b.PutLink("l", l)
		return b.Build()
	}
	want := &metadata.Link{
		Copied:       []auth.ACL{{Principal: "User:guest", Permission: auth.Allow}},
		GroupConfigs: map[string]map[string]string{"g": {"share.auto.offset.reset": "earliest"}},
	}
	img := savedMetadata{img: withLink(want)}.addTo(withLink(&metadata.Link{}))
	if got := img.Links["l"]; !reflect.DeepEqual(got, want) {
		t.Errorf("the link is %+v", got)
	}
}
