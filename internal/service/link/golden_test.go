package link

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition"
)

// releasedMessages returns what links send and store, with a value in every field.
func releasedMessages() map[string]any {
	id := uuid.UUID{15: 1}
	settings := metadata.LinkSettings{Topics: "t.*", Exclude: "tx", Groups: "g.*", ACLs: true, Rate: 1}
	command := adminapi.LinkCommand{
		Verb: "verify", Name: "l", Execute: true, Settings: settings, Topics: []string{"t"},
		All: true, Force: true, Skip: 1, Partition: 2, From: 3,
	}
	offset := group.Copied{Version: 1, CommitPartition: group.CommitPartition{
		Topic: "t", TopicID: id, Partition: 2, Offset: 3, LeaderEpoch: 4, Metadata: "m",
	}}
	progress := adminapi.Progress{Lag: 1, LagMs: 2, Missed: 3, Open: 4, Failure: "f", Waits: "w"}
	compared := adminapi.Compared{Next: 1, End: 2, Equal: 3, Compacted: 4, Lag: 5, Difference: "d"}
	mirror := metadata.Mirror{
		Link: "l", Cluster: "c", Topic: id, Stage: metadata.Promoted, Version: 1, Round: 2, Ends: []int64{3},
		Forced: true, Skip: 4, Failed: true, PromotedAt: 5, Note: "n",
	}
	acl := auth.ACL{
		Resource:  auth.Resource{Type: auth.Topic, Name: "t", Pattern: auth.Literal},
		Principal: "User:ann", Host: "*", Operation: auth.Read, Permission: auth.Allow,
	}
	return map[string]any{
		"requests": []Request{
			{Link: "l", Topics: []string{"t"}},
			{Link: "l", Probe: true},
			{Offsets: map[string][]group.Copied{"g": {offset}}},
			{Gaps: []group.Gap{{Topic: id, Partition: 1, From: 2, To: 3}}, Shard: 4},
			{Verify: &command},
		},
		"responses": []Response{{}, {
			Error: "e", Problems: []string{"p"}, Notes: []string{"n"}, Cluster: "c", Compared: compared,
			Kept: groupsByTopic{"t": {"g"}},
			Reports: reports{7: {
				Progress: progress, Term: 5, Round: 6, Active: true, Failed: true, End: 7, Stable: 8, Copied: 9,
			}},
		}},
		"change": controller.LinkChange{
			Name: "l", Delete: true, Mirrors: map[uuid.UUID]*metadata.Mirror{id: &mirror},
			Link: &metadata.Link{
				LinkSettings: settings, Version: 1, Cluster: "c", Paused: true,
				Promoted: []string{"t"}, Copied: []auth.ACL{acl},
			},
		},
		"state": partition.MirrorState{
			Serial: 1, Round: 2, Active: true, Failure: "f", Epoch: 3, EpochBefore: 4, EpochStart: 5, Synced: 6,
			Began: 7, SourceEnd: 8, Missed: 9, MissedTo: 10, Closed: 11, Copied: 12, Aborted: 13,
		},
		"result": adminapi.LinkResult{
			Error: "e", Notes: []string{"n"}, Compared: compared,
			Topics: []adminapi.LinkedTopic{{Name: "t", Partitions: 1, Offsets: 2, Version: 3}},
		},
		"query": adminapi.LinkQuery{Name: "l", Stored: true},
		"status": adminapi.LinkStatus{
			Name: "l", LinkSettings: settings, Paused: true, Problems: []string{"p"}, Notes: []string{"n"},
			Mirrors: []adminapi.MirrorStatus{{
				Name: "t", Mirror: mirror, Progress: progress,
				Partitions: []adminapi.MirrorPartition{{Index: 1, End: 2, Progress: progress}},
			}},
		},
	}
}

// The files in testdata have messages as released nodes write them. These nodes work beside newer
// ones, so a file must not be changed to make this test pass.
func TestMessagesKeepTheirReleasedJSON(t *testing.T) {
	for name, message := range releasedMessages() {
		t.Run(name, func(t *testing.T) {
			written, err := json.MarshalIndent(message, "", "\t")
			if err != nil {
				t.Fatal(err)
			}
			released, err := os.ReadFile(filepath.Join("testdata", name+".json"))
			if err != nil {
				t.Fatal(err)
			}
			if string(written)+"\n" != string(released) {
				t.Errorf("written as\n%s\nbut released nodes write\n%s", written, released)
			}
			read := reflect.New(reflect.TypeOf(message))
			if err := json.Unmarshal(released, read.Interface()); err != nil {
				t.Fatal(err)
			}
			if got := read.Elem().Interface(); !reflect.DeepEqual(got, message) {
				t.Errorf("read as %+v, want %+v", got, message)
			}
		})
	}
}
