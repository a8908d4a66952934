package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// Link is the state of a link.
type Link struct{ adminapi.LinkStatus }

// ErrNoLinks is returned if the cluster's response has no information about links.
var ErrNoLinks = errors.New("the cluster reports no link information: connect to the Chronik cluster that has the " +
	"mirror topics, as a user who may describe it")

// DescribeLinks describes the named link with its partitions. An empty name describes all links, without partitions.
func (s *Cluster) DescribeLinks(ctx context.Context, name string) ([]Link, error) {
	query := adminapi.LinkQuery{Name: name}
	links, err := describeTagged[[]Link](ctx, s, adminapi.LinksTag, query, ErrNoLinks)
	if err != nil {
		return nil, err
	}
	if name != "" && len(*links) == 0 {
		return nil, fmt.Errorf("there is no link %s: chronik link status lists them", name)
	}
	return *links, nil
}

// Mirror returns a topic's state as a mirror topic, also after its promotion or the deletion of its link. It returns nil for
// any other topic.
func (s *Cluster) Mirror(ctx context.Context, topic string) (*metadata.Mirror, error) {
	links, err := describeTagged[[]Link](ctx, s, adminapi.LinksTag, adminapi.LinkQuery{Stored: true}, ErrNoLinks)
	if err != nil {
		return nil, err
	}
	for _, l := range *links {
		for _, m := range l.Mirrors {
			if m.Name == topic {
				return &m.Mirror, nil
			}
		}
	}
	return nil, nil
}

// ExecuteLinkCommand has the cluster check or execute a command.
func (s *Cluster) ExecuteLinkCommand(ctx context.Context, cmd adminapi.LinkCommand) (*adminapi.LinkResult, error) {
	result, err := executeTagged[adminapi.LinkResult](ctx, s, adminapi.LinksTag, cmd, ErrNoLinks)
	if err == nil && result.Error != "" {
		err = resultError(result.Error)
	}
	return result, err
}

// PromotionNotes returns the notes for someone who waits for the promotion of some topics: those
// about the link, and the obstacles of these topics only.
func (l Link) PromotionNotes(topics []string) []string {
	obstacles := l.Obstacles
	notes := slices.DeleteFunc(slices.Clone(l.Notes), func(note string) bool {
		return slices.ContainsFunc(obstacles, func(o adminapi.Obstacle) bool { return o.Note == note })
	})
	for _, o := range obstacles {
		if slices.Contains(topics, o.Topic) {
			notes = append(notes, o.Note)
		}
	}
	return notes
}

// State is one word about a mirror of the link.
func (l Link) State(m adminapi.MirrorStatus) string {
	switch {
	case m.Stage != metadata.Copying:
	case m.Failure != "":
		return "failed"
	case l.Paused:
		return "paused"
	case m.Waits != "":
		return "waiting"
	}
	return string(m.Stage)
}

// LagTime returns a lag for display.
func LagTime(p adminapi.Progress) time.Duration {
	return config.Milliseconds(p.LagMs).Truncate(time.Second)
}

// Summary is one line about the link.
func (l Link) Summary() string {
	var sum adminapi.Progress
	var states []string
	counts := map[string]int{}
	for _, m := range l.Mirrors {
		if counts[l.State(m)]++; m.ReadOnly() {
			sum.Add(m.Progress)
		}
	}
	for _, state := range slices.Sorted(maps.Keys(counts)) {
		states = append(states, fmt.Sprint(counts[state], " ", state))
	}
	name := l.Name
	if l.Paused {
		name += " (paused)"
	}
	return fmt.Sprintf("link %s: %s; lag %d offsets, %v", name, cmp.Or(strings.Join(states, ", "), "no topics"), sum.Lag, LagTime(sum))
}
