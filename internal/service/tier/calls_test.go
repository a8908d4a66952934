package tier

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestCallsKeepTheirJSON(t *testing.T) {
	pin := &objformat.Pin{Name: "pins/b.7", Term: 2, End: 3, Bytes: 4, Tiered: true}
	values := []any{
		rpc.MethodTier,
		Request{},
		Request{Groups: []uint64{1, 2}, Backup: "b", Attempt: 3, StartOf: 4, Version: 5},
		Response{},
		Response{Pins: []PinStatus{{}, {Group: 1, Pin: pin, Obstacle: "why", Steps: 5}}, Start: 6},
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
