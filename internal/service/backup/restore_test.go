package backup

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestOnlyAClusterWithoutTopicsOfItsOwnIsRestored(t *testing.T) {
	own, restored := &metadata.Topic{}, &metadata.Topic{Origin: &metadata.Origin{}}
	for name, c := range map[string]struct {
		topic                        *metadata.Topic
		follows, unregistered, ended bool
		want                         bool
		err                          error
	}{
		"an empty cluster":          {want: true},
		"an interrupted restore":    {topic: restored, want: true},
		"a follower":                {follows: true},
		"a node has not registered": {unregistered: true},
		"a topic of its own":        {topic: own, follows: true, err: errNotEmpty},
		"a topic after the restore": {topic: own, ended: true},
	} {
		img := *metadata.Empty()
		img.Bucket.Restored = c.ended
		img.Nodes = map[int32]*metadata.Node{1: {KafkaHost: "one"}}
		if c.unregistered {
			img.Nodes[2] = &metadata.Node{}
		}
		if c.topic != nil {
			topics := img.Topics.Edit()
			topics.Put("t", c.topic)
			img.Topics = topics.Map()
		}
		if got, err := readyToRestore(&img, !c.follows); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %v and %v, want %v and %v", name, got, err, c.want, c.err)
		}
	}
}

func TestARestoredClusterNeitherCompletesNorExpiresInheritedBackups(t *testing.T) {
	for b, want := range map[objformat.Backup]objformat.State{
		byUser(1, objformat.Begun):          objformat.Failed,
		bySchedule(1, objformat.Begun):      objformat.Failed,
		bySchedule(1, objformat.Done):       objformat.Kept,
		kept(bySchedule(1, objformat.Done)): "",
		bySchedule(1, objformat.Failed):     "",
		byUser(1, objformat.Done):           "",
	} {
		if got := decideInheritance(b); got != want {
			t.Errorf("%+v: %q, want %q", b, got, want)
		}
	}
}
