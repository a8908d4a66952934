package console

import (
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// foundPerKind is how many topics, and how many groups, the page of a search lists.
const foundPerKind = 20

type findPage struct {
	Text   string `json:"-"`
	Topics found  `json:"topics"`
	Groups found  `json:"groups"`
}

// found has the first names that contain a text, and the number of all.
type found struct {
	Names []string `json:"names"`
	All   int      `json:"all"`
}

func matching[T any](text string, rows []T, name func(T) string) found {
	f, text := found{Names: []string{}}, strings.ToLower(text)
	for _, row := range rows {
		if !strings.Contains(strings.ToLower(name(row)), text) {
			continue
		}
		if f.All++; f.All <= foundPerKind {
			f.Names = append(f.Names, name(row))
		}
	}
	return f
}

// find lists the topics and groups whose names contain the text from the search box in the page header.
func find(r *request) (view, error) {
	topics, err := r.Topics(r.ctx, false)
	if err != nil {
		return view{}, err
	}
	groups, err := r.Groups(r.ctx, nil, nil)
	if err != nil {
		r.Note("Groups may be missing: " + sentence(err))
	}
	text := strings.TrimSpace(r.FormValue("q"))
	return view{Title: "Find", Data: findPage{Text: text,
		Topics: matching(text, topics, func(t client.Topic) string { return t.Name }),
		Groups: matching(text, groups, func(g client.Group) string { return g.Group })}}, nil
}
