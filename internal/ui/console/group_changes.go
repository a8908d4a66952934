package console

import (
	"errors"
	"html/template"

	"github.com/chronik-go/chronik/internal/admin/change"
)

func linkToGroup(name string) template.URL { return path("/group", "name", name) }

var seekForm = form[change.SeekGroup]{
	title: "Reset offsets", nav: "Groups", button: "Move the offsets",
	parse: func(r *request) (change.SeekGroup, error) {
		field := r.FormValue
		return change.ParseSeekGroup(field("name"), field("topic"), field("partition"), field("to"))
	},
	back: func(s change.SeekGroup) template.URL { return linkToGroup(s.Group) },
}

var skipForm = form[change.SkipRecord]{
	title: "Skip a record", nav: "Groups", button: "Skip the record",
	parse: func(r *request) (change.SkipRecord, error) {
		field := r.FormValue
		return change.ParseSkipRecord(field("name"), field("topic"), field("partition"), field("offset"), "", field("letters"))
	},
	name: func(s change.SkipRecord) string { return s.Group },
	back: func(s change.SkipRecord) template.URL { return linkToGroup(s.Group) },
}

var deleteGroupForm = form[change.DeleteGroups]{
	title: "Delete a group", nav: "Groups", button: "Delete the group",
	parse: func(r *request) (change.DeleteGroups, error) {
		return change.DeleteGroups{Groups: []string{r.FormValue("name")}}, nil
	},
	name: func(d change.DeleteGroups) string { return d.Groups[0] },
	back: func(d change.DeleteGroups) template.URL { return linkToGroup(d.Groups[0]) },
	next: func(change.DeleteGroups) template.URL { return "/groups" },
}

var deleteOffsetsForm = form[change.DeleteOffsets]{
	title: "Delete offsets", nav: "Groups", button: "Delete the offsets",
	parse: func(r *request) (change.DeleteOffsets, error) {
		return change.DeleteOffsets{Group: r.FormValue("name"), Topic: r.FormValue("topic")}, nil
	},
	name: func(d change.DeleteOffsets) string { return d.Topic },
	back: func(d change.DeleteOffsets) template.URL { return linkToGroup(d.Group) },
	// A group can end with its last offsets, and its page with it.
	next: func(d change.DeleteOffsets) template.URL { return path("/groups", "find", d.Group) },
}

var requeueForm = form[change.Requeue]{
	title: "Requeue dead letters", nav: "Groups", button: "Requeue the jobs",
	parse: func(r *request) (change.Requeue, error) { return change.ParseRequeue(r.FormValue("name"), "") },
	back:  func(q change.Requeue) template.URL { return linkToGroup(q.Group) },
}

// requeue confirms requeueForm. Runs wait for each other, so that two users do not requeue the same jobs.
func requeue(r *request) (string, error) {
	select {
	case r.console.requeues <- struct{}{}:
		defer func() { <-r.console.requeues }()
	case <-r.ctx.Done():
		return "", r.ctx.Err()
	}

	to, err := requeueForm.confirm(r)
	if to != "" && errors.Is(err, change.ErrLeftOut) { // The preview has said so.
		return to, nil
	}
	return to, err
}
