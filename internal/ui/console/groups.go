package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
)

type groupsPage struct {
	pager
	Groups []client.GroupLag
}

var groupColumns = columns[client.GroupLag]{
	"name":    by(func(x client.GroupLag) string { return x.Group }),
	"type":    by(func(x client.GroupLag) string { return x.Type }),
	"state":   by(func(x client.GroupLag) string { return state(x.State) }),
	"members": by(func(x client.GroupLag) int { return x.Members }),
	"topics":  by(func(x client.GroupLag) int { return len(x.Topics) }),
	"lag":     by(func(x client.GroupLag) int64 { return x.Lag }),
}

func groupName(g client.GroupLag) string { return g.Group }

func groupRows(all []client.Group) []client.GroupLag {
	rows := make([]client.GroupLag, len(all))
	for i, g := range all {
		rows[i] = client.GroupLag{Group: g.Group, Type: g.Type, State: g.State, Lag: -1}
	}
	return rows
}

// measureGroups sets the members, topics and lag of rows.
func (r *request) measureGroups(rows []client.GroupLag) {
	for some := range slices.Chunk(rows, 5*perPage) {
		found, err := r.DescribeGroups(r.ctx, namesOf(some, groupName))
		if err != nil {
			r.Note(sentence(err))
		}
		for i, row := range some {
			if at := slices.IndexFunc(found, func(g client.GroupDetail) bool { return g.Group == row.Group }); at >= 0 {
				some[i] = client.LagOf(found[at])
			}
		}
	}
}

// groups lists the groups.
func groups(r *request) (view, error) {
	all, err := r.Groups(r.ctx, nil, nil)
	if err != nil {
		if len(all) == 0 {
			return view{}, err
		}
		r.Note(sentence(err))
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}

	p := groupsPage{}
	p.Groups, p.pager = measured(r, groupRows(all), groupName, groupColumns, r.measureGroups, "members", "topics", "lag")
	return view{Title: "Groups", Nav: "Groups", Live: !p.costly, Data: p}, nil
}

func (r *request) oneGroup() (*client.GroupDetail, error) {
	name := r.FormValue("name")
	found, err := r.DescribeGroups(r.ctx, []string{name})
	if err != nil {
		return nil, err
	}
	if len(found) != 1 || found[0].State == "Dead" && len(found[0].Partitions) == 0 {
		return nil, notFound("there is no group %q", visible(name))
	}
	return &found[0], nil
}

// seekPlan is the content of the form that moves offsets: the offsets that were shown, and the
// topics' ids.
type seekPlan struct {
	Rows []client.Seek
	IDs  map[string]string
}

func (r *request) topicIDs(names []string) (map[string]string, error) {
	out := map[string]string{}
	for _, name := range names {
		t, err := r.Topic(r.ctx, name)
		if err != nil {
			return nil, err
		}
		out[name] = t.ID
	}
	return out, nil
}

// planOffsets shows the changes of a group's offsets before they are made.
func planOffsets(r *request) (view, error) {
	g, err := r.oneGroup()
	if err != nil {
		return view{}, err
	}
	to := strings.TrimSpace(r.FormValue("to"))
	only, partitions, flags, err := seekScope(r, g)
	if err != nil {
		return view{}, err
	}
	seeker, err := r.Seeker(r.ctx, g.Group, false)
	if err != nil {
		return view{}, failure{400, err}
	}
	rows, err := r.PlanSeek(r.ctx, seeker, only, partitions, to, 0)
	if to == "" {
		err = errors.New("specify a position: start, end, an offset, or a time such as yesterday, 2h or 2026-01-31T12:00")
	}
	if err != nil {
		return view{}, failure{400, err}
	}
	p := plan{Back: string(path("/group", "name", g.Group)), Head: []string{"Topic", "Partition#", "Now at#", "Then at#", "Effect"},
		Command: "chronik group seek " + quote(g.Group) + " --to " + quote(to) + flags + " --execute"}
	move := seekPlan{}
	var names []string
	for _, s := range rows {
		effect := "stays"
		switch {
		case s.From < 0:
			effect = "begins there"
		case s.To < s.From:
			effect = "reads " + times(int(s.From-s.To), "record", "records") + " again"
		case s.To > s.From:
			effect = "skips " + times(int(s.To-s.From), "record", "records")
		}
		if s.From != s.To {
			move.Rows = append(move.Rows, s)
			if !slices.Contains(names, s.Topic) {
				names = append(names, s.Topic)
			}
		}
		p.Rows = append(p.Rows, []string{s.Topic, fmt.Sprint(s.Partition), count(s.From), count(s.To), effect})
	}
	p.What = fmt.Sprintf("Group %s will move %s.", visible(g.Group), times(len(move.Rows), "offset", "offsets"))
	if move.IDs, err = r.topicIDs(names); err != nil {
		return view{}, err
	}
	form, err := json.Marshal(move)
	if err != nil {
		return view{}, err
	}
	p.Fields = [][2]string{{"name", g.Group}, {"plan", string(form)}}
	p.Button = "Move " + times(len(move.Rows), "offset", "offsets")
	switch {
	case len(move.Rows) == 0:
		p.Blocked = "All offsets are already at that position."
	case len(g.Members) > 0:
		var hosts []string
		for _, m := range g.Members[:min(len(g.Members), 5)] {
			hosts = append(hosts, strings.TrimSpace(m.Client+" "+strings.TrimPrefix(m.Host, "/")))
		}
		p.Blocked = fmt.Sprintf("Stop its %s first, and come back: %s", times(len(g.Members), "member", "members"), strings.Join(hosts, ", "))
	}
	return confirmView("Reset offsets", "Groups", p), nil
}

// seekScope reads which topic and partition a form moves, and returns the flags that say the same.
func seekScope(r *request, g *client.GroupDetail) (topics []string, partitions []int32, flags string, err error) {
	if topic := r.FormValue("topic"); topic != "" {
		topics, flags = []string{topic}, " --topic "+quote(topic)
	}
	text := strings.TrimSpace(r.FormValue("partition"))
	if text == "" {
		return topics, nil, flags, nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return nil, nil, "", badRequest("%q is not the number of a partition", visible(text))
	}
	if topics == nil && len(client.LagOf(*g).Topics) > 1 {
		return nil, nil, "", badRequest("the group reads several topics: choose the one whose partition %d to reset", n)
	}
	return topics, []int32{int32(n)}, fmt.Sprintf("%s --partition %d", flags, n), nil
}

// moveOffsets commits the offsets that planOffsets has shown, unless the group has moved or a topic
// was created again since.
func moveOffsets(r *request) (string, error) {
	var move seekPlan
	name := r.PostFormValue("name")
	if err := json.Unmarshal([]byte(r.PostFormValue("plan")), &move); err != nil || len(move.Rows) == 0 {
		return "", errDamaged
	}
	var names []string
	for _, s := range move.Rows {
		names = append(names, s.Topic)
	}
	slices.Sort(names)
	ids, err := r.topicIDs(slices.Compact(names))
	if err != nil {
		return "", err
	}
	now, err := r.Seeker(r.ctx, name, false)
	if err != nil {
		return "", err
	}
	for _, s := range move.Rows {
		at := kadm.OffsetResponse{}
		at.At = -1
		if o, ok := now.Offsets.Lookup(s.Topic, s.Partition); ok {
			at = o
		}
		if at.At != s.From || ids[s.Topic] != move.IDs[s.Topic] {
			return "", errChanged
		}
	}
	return string(path("/group", "name", name)), r.Seek(r.ctx, now, move.Rows)
}

func planDeleteGroup(r *request) (view, error) {
	g, err := r.oneGroup()
	if err != nil {
		return view{}, err
	}
	p := plan{What: fmt.Sprintf("Group %s and its offsets in %s will be deleted. When it comes back, it has no committed offsets.",
		visible(g.Group), times(len(g.Partitions), "partition", "partitions")),
		Fields: [][2]string{{"name", g.Group}}, Type: g.Group, Button: "Delete the group", Command: "chronik group delete " + quote(g.Group) + " --execute",
		Back: string(path("/group", "name", g.Group))}
	if len(g.Members) > 0 {
		p.Blocked = "Stop its " + times(len(g.Members), "member", "members") + " first."
	}
	return confirmView("Delete a group", "Groups", p), nil
}

func deleteGroup(r *request) (string, error) {
	name := r.PostFormValue("name")
	if err := typed(r, name); err != nil {
		return "", err
	}
	all, err := r.Admin.DeleteGroups(r.ctx, name)
	if err == nil {
		err = all[name].Err
	}
	return "/groups", err
}

// quote writes an argument for a shell.
func quote(s string) string { return client.Quoted(s) }
