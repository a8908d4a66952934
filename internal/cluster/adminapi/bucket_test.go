package adminapi

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestOtherProblemsDoNotCrowdOutALoss(t *testing.T) {
	var sum BucketUsage
	for range 2 * maxProblems {
		sum.Add(BucketUsage{Problems: []string{"slow"}})
	}
	sum.Add(BucketUsage{Problems: []string{"gone"}, Losses: []string{"gone"}})
	if len(sum.Problems) != maxProblems || sum.MoreProblems != maxProblems+1 || len(sum.Losses) != 1 {
		t.Errorf("%+v", sum)
	}
}

func TestTheMessagesAboutTheBucketKeepTheirJSON(t *testing.T) {
	backup := objformat.Backup{Name: "b", Began: time.UnixMilli(6).UTC(), State: objformat.Done, Bytes: 7, Kept: true, Note: "n"}
	usage := BucketUsage{InBucket: 1, OnlyLocal: 2, Waiting: 3, Overdue: 4, Restoring: 5, Problems: []string{"p"}}
	var got strings.Builder
	for _, v := range []any{
		BucketTag,
		BucketCommand{},
		BucketCommand{Create: "c", Delete: "d", Restore: "r", From: "f", As: "a", Configs: map[string]string{"k": "v"}},
		BucketResult{},
		BucketResult{Error: "e"},
		BucketStatus{},
		BucketStatus{BucketUsage: usage, Backups: []objformat.Backup{backup}, Unlisted: "u", Interval: 8},
	} {
		if err := json.NewEncoder(&got).Encode(v); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile("testdata/bucket.golden")
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("released commands and nodes expect\n%s\nbut the messages are now\n%s", want, &got)
	}
}
