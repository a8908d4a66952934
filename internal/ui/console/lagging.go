package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/node/history"
)

// The overview can't measure thousands of groups at each refresh. The nodes sample all lags for the graphs anyway, so their samples
// choose a few candidates. These are then measured as on a group's page, with the user's permissions.

const (
	// lagCandidates is how many groups an overview measures.
	lagCandidates = 20
	// laggingRows is how many groups the cluster's overview lists.
	laggingRows = 5
	// laggingTime bounds the wait for the lags, because the overview must load when coordinators or leaders are down.
	laggingTime = 3 * time.Second
)

// sampledLags returns the total lag of each group in the nodes' newest samples, as far as the user may describe groups and topics.
func (r *request) sampledLags() map[string]int64 {
	a, _ := r.console.node.History(r.ctx, history.Query{End: history.Latest(r.Clock.Now()), CurrentLags: true}) // Findings name silent nodes.

	may := r.permissions()
	lags := map[string]int64{}
	for _, l := range a.CurrentLags {
		if may.has(auth.Describe, auth.Group, l.Group) && may.has(auth.Describe, auth.Topic, l.Topic) {
			lags[l.Group] += l.Records
		}
	}
	return lags
}

// candidates returns at most lagCandidates of the named groups: those with the highest sampled lag, and then those without a sample.
func candidates(names []string, sampled map[string]int64) []string {
	rank := func(name string) int64 {
		lag, found := sampled[name]
		if found && lag == 0 {
			return -1
		}
		return lag
	}

	names = slices.Clone(names)
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(a, b)) })
	return names[:min(len(names), lagCandidates)]
}

// byLag measures some groups, and returns them with the highest lag first.
func (r *request) byLag(ctx context.Context, names []string) []client.GroupLag {
	if len(names) == 0 {
		return nil
	}

	found, err := r.DescribeGroups(ctx, names)
	if len(found) < len(names) && !errors.Is(err, kerr.GroupIDNotFound) && !refused(err) {
		r.Note("The lag of some groups is unknown, because their coordinators or partition leaders do not respond.")
	}

	var rows []client.GroupLag
	for _, g := range found {
		rows = append(rows, client.LagOf(g))
	}
	slices.SortStableFunc(rows, by(func(g client.GroupLag) int64 { return -g.Lag }))
	return rows
}

// laggingGroups returns the groups that lag most, among those that the user may describe.
func (r *request) laggingGroups() []client.GroupLag {
	sampled := r.sampledLags()
	ctx, cancel := context.WithTimeout(r.ctx, laggingTime)
	defer cancel()

	names := slices.Collect(maps.Keys(sampled))
	if len(names) < lagCandidates { // There are few groups, or no samples yet.
		names = append(names, r.unsampledGroups(ctx, sampled)...)
	}

	rows := r.byLag(ctx, candidates(names, sampled))
	rows = slices.DeleteFunc(rows, func(g client.GroupLag) bool { return g.Lag <= 0 })
	return rows[:min(len(rows), laggingRows)]
}

// unsampledGroups lists the groups that read topics and have no sample, as far as the user may describe them.
func (r *request) unsampledGroups(ctx context.Context, sampled map[string]int64) (names []string) {
	all, _ := r.Groups(ctx, nil, nil) // Findings name silent nodes.

	may := r.permissions()
	for _, g := range all {
		_, found := sampled[g.Group]
		if !found && g.Reads() && may.has(auth.Describe, auth.Group, g.Group) {
			names = append(names, g.Group)
		}
	}
	return names
}
