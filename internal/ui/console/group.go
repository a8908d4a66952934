package console

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// sinceTime bounds the lookup of a page's oldest unread records, which may be in object storage.
const sinceTime = 5 * time.Second

// groupPage shows a group. All its lags are sums of the same GroupDetail.Partitions.
type groupPage struct {
	client.GroupDetail
	pager
	Topics []client.TopicLag
	Only   string // the topic to which Shown is limited, if any
	Shown  []groupRow
	Graphs *graphs
	// MoreTasks counts the tasks that are left out.
	MoreTasks int
	Letters   string // the topic of a share group's dead letters
}

// groupRow is a partition that a group reads.
type groupRow struct {
	client.PartitionLag
	Since string // the time of the oldest record that was not read yet
	Owner string // names the member that has it
}

var lagColumns = columns[groupRow]{
	"topic":     by(func(x groupRow) string { return x.Topic }),
	"partition": by(func(x groupRow) int32 { return x.Partition }),
	"end":       by(func(x groupRow) int64 { return x.End }),
	"lag":       by(func(x groupRow) int64 { return x.Lag }),
}

// group shows the members of a group and how far it is behind, with the highest lags first.
func group(r *request) (view, error) {
	g, err := r.oneGroup()
	if err != nil {
		return view{}, err
	}
	r.AddRebalances(r.ctx, g)
	r.AddTimeLags(r.ctx, g)

	if wantsJSON(r.Request) {
		return view{Data: []client.GroupDetail{*g}}, nil
	}

	p := groupPage{GroupDetail: *g, Only: r.FormValue("topic"), Graphs: lagGraph(r, g), MoreTasks: max(len(g.Tasks)-5*perPage, 0)}
	p.Tasks = p.Tasks[:len(p.Tasks)-p.MoreTasks]
	if g.Type == client.ShareGroup {
		p.Letters, _ = r.GroupConfig(r.ctx, g.Group, config.DeadLetterTopic) // Without it there is no button.
	}

	p.Topics = client.LagOf(*g).Topics
	slices.SortStableFunc(p.Topics, by(func(t client.TopicLag) int64 { return -t.Lag }))

	rows := partitionRows(g, p.Only)
	lagColumns.sort(r, rows)
	p.Shown, p.pager = paged(r, rows, func(row groupRow) string { return row.Topic })
	r.addSince(p.Shown)
	return view{Title: visible(g.Group), Nav: "Groups", Live: true, Data: p}, nil
}

// partitionRows returns a group's partitions in one topic, or in all if only is empty, with the highest lag first.
func partitionRows(g *client.GroupDetail, only string) (rows []groupRow) {
	owners := memberLabels(g.Members)
	for _, l := range g.Partitions {
		if only == "" || l.Topic == only {
			rows = append(rows, groupRow{PartitionLag: l, Owner: owners[l.Member]})
		}
	}
	slices.SortStableFunc(rows, by(func(row groupRow) int64 { return -row.Lag }))
	return rows
}

// memberLabels maps member ids to client ids. It adds the host where the client id does not tell members apart.
func memberLabels(members []client.Member) map[string]string {
	uses := map[string]int{}
	for _, m := range members {
		uses[m.Client]++
	}

	labels := map[string]string{}
	for _, m := range members {
		labels[m.Member] = m.Client
		if m.Client == "" || uses[m.Client] > 1 {
			labels[m.Member] = strings.TrimSpace(m.Client + " " + hostOf(m.Host))
		}
	}
	return labels
}

// addSince sets the time of each row's oldest unread record, and notes why rows lack it.
func (r *request) addSince(rows []groupRow) {
	may := r.permissions()
	var unreadable client.Named
	asked := make([]client.PartitionLag, len(rows))
	for i, row := range rows {
		switch {
		case may.has(auth.Read, auth.Topic, row.Topic):
			asked[i] = row.PartitionLag
		case row.Lag > 0 && !slices.Contains(unreadable, row.Topic):
			unreadable = append(unreadable, row.Topic)
		}
	}
	if len(unreadable) > 0 {
		r.Note(fmt.Sprintf("“Since” is the time of a record, so it needs the permission read on %s.", unreadable))
	}

	ctx, cancel := context.WithTimeout(r.ctx, sinceTime)
	defer cancel()
	since, failed := r.OldestUnread(ctx, asked)
	for i, at := range since {
		if !at.IsZero() {
			rows[i].Since = at.In(r.zone).Format(time.DateTime)
		}
	}
	if failed > 0 {
		r.Note(fmt.Sprintf("“Since” is missing for %s that can't be read now.", times(failed, "partition", "partitions")))
	}
}

// hostOf writes a member's host without the slash that Kafka's protocol puts before it.
func hostOf(host string) string { return visible(strings.TrimPrefix(host, "/")) }
