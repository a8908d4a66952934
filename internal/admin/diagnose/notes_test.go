package diagnose

import (
	"reflect"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestNotesOfNodesBecomeFindings(t *testing.T) {
	common := adminapi.Note{Severity: adminapi.SeverityNote, Text: "it is warm", Advice: "Open a window."}
	o := &Overview{nodes: []*Node{
		{ID: 1, notes: []adminapi.Note{common, {Severity: adminapi.SeverityFault, Text: "it burns"}}},
		{ID: 2},
		{ID: 3, notes: []adminapi.Note{common, {Severity: "of a later release", Text: "it rains"}}},
	}}

	var j checker
	o.checkNotes(&j)

	want := []Finding{
		{What: "on nodes " + client.List([]int32{1, 3}) + ", it is warm", Do: "Open a window.", Advice: "Open a window."},
		{Bad: true, What: "on node 1, it burns"},
		{What: "on node 3, it rains"},
	}
	if !reflect.DeepEqual(j.found, want) {
		t.Errorf("got %+v, want %+v", j.found, want)
	}
}
