package console

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// memberRows is how many topics and how many groups a member's overview lists.
const memberRows = 10

// memberPage is the overview of a user who may not describe the cluster, such as the member of an application team.
type memberPage struct {
	Topics               []topicRow
	Groups               []client.GroupLag
	AllTopics, AllGroups int
	Graphs               *graphs // of all the user's topics
	Refusal              problem
}

func memberOverview(r *request) (view, error) {
	topics, err := r.Topics(r.ctx, false)
	if err != nil {
		return view{}, err
	}

	groups, err := r.Groups(r.ctx, nil, nil)
	if err != nil {
		r.Note("Groups may be missing: " + sentence(err))
	}

	p := &memberPage{
		Topics:    topicRows(topics[:min(len(topics), memberRows)]),
		Groups:    r.memberGroups(groups),
		AllTopics: len(topics),
		AllGroups: len(groups),
		Refusal:   r.refusal(kerr.ClusterAuthorizationFailed),
	}
	r.measureTopics(p.Topics)

	if len(topics) > 0 {
		p.Graphs = graphsOf(r, "", namesOf(topics, func(t client.Topic) string { return t.Name })...)
	}
	return view{Title: "Overview", Nav: "Overview", Live: true, Data: overviewPage{Member: p}}, nil
}

// memberGroups returns the rows of those groups that lag most.
func (r *request) memberGroups(all []client.Group) []client.GroupLag {
	var sampled map[string]int64
	if len(all) > lagCandidates {
		sampled = r.sampledLags()
	}
	names := candidates(namesOf(all, func(g client.Group) string { return g.Group }), sampled)
	rows := r.byLag(r.ctx, names)

	// A group that can't be measured is still the member's.
	for _, row := range groupRows(all) {
		if slices.Contains(names, row.Group) && !slices.Contains(namesOf(rows, groupName), row.Group) {
			rows = append(rows, row)
		}
	}
	return rows[:min(len(rows), memberRows)]
}
