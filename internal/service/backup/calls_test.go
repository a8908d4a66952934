package backup

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestCallsKeepTheirJSON(t *testing.T) {
	values := []any{
		rpc.MethodBackup,
		Request{},
		Request{Refresh: true},
		Report{},
		Report{
			BucketUsage: adminapi.BucketUsage{InBucket: 1, OnlyLocal: 2, Waiting: 3, Overdue: 4, Restoring: 5, Problems: []string{"p"}},
			Running:     objformat.Backup{Name: "b", Began: time.UnixMilli(6).UTC(), State: objformat.Begun, Note: "why"},
		},
	}
	var got []byte
	for _, v := range values {
		line, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		got = append(append(got, line...), '\n')
	}
	want, err := os.ReadFile("testdata/calls.golden")
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != string(want) {
		t.Errorf("the JSON is\n%s\nand released nodes use\n%s", got, want)
	}
}
