package controller

import (
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// directorAfter returns the stored form of a group's metadata.Director after a change, or "" for
// none. forAll has the configs for all brokers before the change, and topic is the group's topic
// for dead letters after it.
func directorAfter(forAll map[string]string, ch *controllerpb.AskAlterConfigs_Change, topic string) string {
	if topic == "" {
		return ""
	}
	if len(ch.DirectorPrincipal) > 0 {
		return metadata.Director{Principal: auth.Principal(ch.DirectorPrincipal), Host: ch.DirectorHost, Topic: topic}.Encode()
	}
	if _, stays := metadata.DirectorOf(forAll, ch.Resource, topic); stays {
		return forAll[metadata.DirectorPrefix+ch.Resource]
	}
	return ""
}

// updateDirector adds to directors what the update u of a group's configs changes of its director.
// It returns by how many bytes directors has grown at most.
func (r *round) updateDirector(directors *controllerpb.ConfigUpdate, ch *controllerpb.AskAlterConfigs_Change, u *controllerpb.ConfigUpdate) int {
	const framing = 16
	forAll := r.b.BrokerConfigs(-1)
	name := metadata.DirectorPrefix + u.Group
	topic := strings.TrimSpace(updated(r.b.GroupConfigs(u.Group), u)[config.DeadLetterTopic])
	want := directorAfter(forAll, ch, topic)
	switch want {
	case forAll[name]:
		return 0
	case "":
		directors.Remove = append(directors.Remove, name)
	default:
		directors.Set = append(directors.Set, &controllerpb.Config{Name: name, Value: want})
	}
	return len(name) + len(want) + framing
}
