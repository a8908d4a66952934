package console

import (
	"slices"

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

// quote writes an argument for a shell.
func quote(s string) string { return client.Quoted(s) }
