package diagnose

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// addNotes stores the facts that a node has worded itself.
func (n *Node) addNotes(resp *kmsg.DescribeLogDirsResponse) {
	n.notes, _ = adminapi.Get[[]adminapi.Note](&resp.UnknownTags, adminapi.NotesTag)
}

// checkNotes reports the notes of all nodes. A note that several nodes have is reported once.
func (o *Overview) checkNotes(j *checker) {
	var distinct []adminapi.Note
	nodes := map[adminapi.Note][]int32{}
	for _, n := range o.nodes {
		for _, note := range n.notes {
			if nodes[note] == nil {
				distinct = append(distinct, note)
			}
			nodes[note] = append(nodes[note], n.ID)
		}
	}

	for _, note := range distinct {
		what := "on " + client.NodesNamed(nodes[note]) + ", " + note.Text
		j.add(note.Severity == adminapi.SeverityFault, suggestion{advice: note.Advice}, what)
	}
}
