package console

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
)

func (r *request) topicOffsets() (client.TopicOffsets, error) {
	found, err := r.TopicOffsets(r.ctx, r.FormValue("name"), r.FormValue("topic"))
	if errors.Is(err, client.ErrNoOffsets) {
		err = failure{http.StatusNotFound, err}
	}
	return found, err
}

// planDeleteOffsets shows the offsets that a group would lose in one topic.
func planDeleteOffsets(r *request) (view, error) {
	g, err := r.oneGroup()
	if err != nil {
		return view{}, err
	}
	found, err := r.topicOffsets()
	if err != nil {
		return view{}, err
	}
	p := plan{
		What:   fmt.Sprintf("The offsets of group %s in topic %s will be deleted. Its other topics are not affected.", g.Group, found.Topic),
		Notes:  []string{"If the group reads the topic again, its offset reset policy decides where it begins."},
		Head:   []string{"Partition#", "Offset#"},
		Fields: [][2]string{{"name", g.Group}, {"topic", found.Topic}, {"seen", seen(found)}},
		Type:   found.Topic, Button: "Delete the offsets", Back: string(path("/group", "name", g.Group)),
		Command: "chronik group delete-offsets " + quote(g.Group) + " --topic " + quote(found.Topic) + " --execute",
	}
	for _, o := range found.Offsets {
		p.Rows = append(p.Rows, []string{fmt.Sprint(o.Partition), count(o.At)})
	}
	switch {
	case found.Shared && len(g.Members) > 0:
		p.Blocked = "Stop the members of the group first."
	case slices.ContainsFunc(g.Partitions, func(l client.PartitionLag) bool { return l.Topic == found.Topic && l.Member != "" }):
		p.Blocked = "Stop the members that read this topic first."
	}
	return confirmView("Delete offsets", "Groups", p), nil
}

func deleteOffsets(r *request) (string, error) {
	found, err := r.topicOffsets()
	if err != nil {
		return "", err
	}
	if seen(found) != r.PostFormValue("seen") {
		return "", errChanged
	}
	if err := typed(r, found.Topic); err != nil {
		return "", err
	}
	err = r.DeleteOffsets(r.ctx, found)
	if errors.Is(err, kerr.GroupSubscribedToTopic) || errors.Is(err, kerr.NonEmptyGroup) {
		err = failure{http.StatusConflict, err}
	}
	return string(path("/groups", "find", found.Group)), err // A group can end with its last offsets, and its page with it.
}
