package controller

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// directorAfter returns a group's director after a config change, or the zero value if it has none. The
// director is the principal who set the dead-letter topic, and whose ACLs authorize writes to it. Its
// Copier is the principal who enabled copying the original records. configs are the group's config
// overrides after the change.
func directorAfter(before metadata.Director, ch *controllerpb.AskAlterConfigs_Change, configs map[string]string) metadata.Director {
	topic := strings.TrimSpace(configs[config.DeadLetterTopic])
	asking := auth.Principal(ch.DirectorPrincipal) // It is empty unless the change configures dead-lettering.
	var groups []auth.Principal
	for _, group := range ch.DirectorGroups {
		groups = append(groups, auth.Principal(group))
	}

	var after metadata.Director
	switch {
	case topic == "":
		// A group without a dead-letter topic has no director.
	case asking != "":
		after = metadata.Director{Principal: asking, Groups: groups, Host: ch.DirectorHost, Topic: topic}
	case before.Topic == topic:
		after = before
	}

	setsCopies := slices.ContainsFunc(ch.Ops, func(op *controllerpb.AskAlterConfigs_Op) bool {
		return op.Name == config.DeadLetterCopy
	})
	switch {
	case !strings.EqualFold(strings.TrimSpace(configs[config.DeadLetterCopy]), "true"):
		after.Copier = metadata.Copier{}
	case asking != "" && setsCopies:
		after.Copier = metadata.Copier{Principal: asking, Groups: groups, Host: ch.DirectorHost}
	default:
		after.Copier = before.Copier
	}
	return after
}

// updateDirector records in directors how the group config update u changes the group's director. Directors
// are stored among the cluster-wide broker configs. The result is an upper bound on the bytes added.
func (r *round) updateDirector(directors *controllerpb.ConfigUpdate, ch *controllerpb.AskAlterConfigs_Change, u *controllerpb.ConfigUpdate) int {
	const framing = 16

	clusterWide := r.builder.BrokerConfigs(allBrokers)
	name := metadata.DirectorPrefix + u.Group
	after := directorAfter(metadata.StoredDirector(clusterWide, u.Group), ch, updatedConfigs(r.builder.GroupConfigs(u.Group), u))
	want := ""
	if after.Principal != "" || after.Copier.Principal != "" {
		want = after.Encode()
	}

	switch want {
	case clusterWide[name]:
		return 0
	case "":
		directors.Remove = append(directors.Remove, name)
	default:
		directors.Set = append(directors.Set, &controllerpb.Config{Name: name, Value: want})
	}
	return len(name) + len(want) + framing
}
