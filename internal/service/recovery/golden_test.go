package recovery

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// The files in testdata have messages as released nodes write them. These nodes work beside newer
// ones, so a file must not be changed to make this test pass.
func TestMessagesKeepTheirReleasedJSON(t *testing.T) {
	id := uuid.UUID{15: 1}
	open := []txn.Open{{
		Partition: txn.Partition{Topic: "t", ID: id, Index: 1}, Producer: 2, Epoch: 3, First: 4, LastEnded: 5,
	}}
	ending := partition.Ending{ProducerID: 1, Epoch: 2, Commit: true, CoordinatorEpoch: 3, Number: 4, Before: 5}
	messages := map[string]any{
		"requests": []request{
			{Task: taskSurvey, Index: 1, Groups: []uint64{2, 3}},
			{Task: taskLead},
			{Task: taskDecide, Open: open},
			{Task: taskEnd, Endings: map[uint64][]partition.Ending{7: {ending}}},
			{Task: taskLower, Ends: []group.End{{Topic: "t", Partition: 1, Offset: 2}}},
			{Task: taskHighest},
			{Task: taskLive},
			{Task: taskWaits},
		},
		"replies": []reply{{}, {
			Error: "e", Closed: true, Replica: 1, Leads: true, End: 2, Open: open, Live: []int32{3}, Highest: 4,
			Position: multiraft.Position{Term: 5, LastTerm: 6, LastIndex: 7, Copying: true},
			Reach:    partition.Reach{Term: 8, End: 9},
			Actions:  []txn.RecoveryAction{txn.Torn, txn.Abort, txn.Commit, txn.Leave},
		}},
		"identity": bootstrap.Recovery{From: 1, Keep: []bootstrap.Founder{{Node: 2, Dir: id}}},
		"election": adminapi.UncleanAnswer{Error: "e", Partitions: []adminapi.UncleanElection{{
			Topic: "t", Partition: 1, Node: 2, Empty: true, Lost: []int32{3}, End: 4, Torn: 5, Done: true, Skipped: true,
		}}},
	}
	for name, message := range messages {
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

func TestSurvivingMetadataKeepTheirReleasedHeader(t *testing.T) {
	sent := survivingMetadata{Position: multiraft.Position{Term: 1, LastTerm: 2, LastIndex: 3}, img: metadata.Empty()}
	body, err := sent.encode()
	if err != nil {
		t.Fatal(err)
	}
	const want = "0000000000000001" + "0000000000000002" + "0000000000000003"
	if got := hex.EncodeToString(body[:24]); got != want {
		t.Errorf("the header is %s, want %s", got, want)
	}
	got, err := decodeMetadata(body)
	if err != nil || got.Position != sent.Position {
		t.Errorf("read as %+v, %v", got.Position, err)
	}
	if _, err := decodeMetadata(body[:23]); err == nil {
		t.Error("a short header was accepted")
	}
}
