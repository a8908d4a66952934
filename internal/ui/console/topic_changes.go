package console

import (
	"cmp"
	"fmt"
	"html/template"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

var growForm = form[change.GrowTopics]{
	title: "Add partitions", nav: "Topics", button: "Add the partitions",
	parse: func(r *request) (change.GrowTopics, error) {
		return change.ParseGrowTopics([]string{r.FormValue("name")}, r.FormValue("partitions"))
	},
	back: func(g change.GrowTopics) template.URL { return path("/topic/partitions", "name", g.Topics[0]) },
}

var trimForm = form[change.TrimTopic]{
	title: "Delete the oldest records", nav: "Topics", button: "Delete these records",
	parse: func(r *request) (change.TrimTopic, error) {
		return change.TrimTopic{Topic: r.FormValue("name"), Before: r.FormValue("before")}, nil
	},
	back: func(t change.TrimTopic) template.URL { return path("/topic/partitions", "name", t.Topic) },
	name: func(t change.TrimTopic) string { return t.Topic },
}

var topicDeletionForm = form[change.DeleteTopics]{
	title: "Delete a topic", nav: "Topics", button: "Delete the topic",
	parse: func(r *request) (change.DeleteTopics, error) {
		return change.DeleteTopics{Topics: []string{r.FormValue("name")}}, nil
	},
	back: func(d change.DeleteTopics) template.URL { return path("/topic/partitions", "name", d.Topics[0]) },
	next: func(change.DeleteTopics) template.URL { return "/topics" },
	name: func(d change.DeleteTopics) string { return strings.Join(d.Topics, " ") },
}

var configForm = form[change.AlterConfigs]{
	title: "Change a setting", button: "Change it",
	parse: func(r *request) (change.AlterConfigs, error) {
		alter, err := change.ParseConfigOwner(r.ctx, r.Cluster, r.FormValue("of"))
		if err != nil {
			return alter, err
		}

		op := kadm.SetConfig
		if r.FormValue("reset") != "" {
			op = kadm.DeleteConfig
		}
		edit, err := change.ParseEdit(alter.Table(), op, r.FormValue("config"), strings.TrimSpace(r.FormValue("value")))
		alter.Edits = []change.Edit{edit}
		return alter, err
	},
	back: func(a change.AlterConfigs) template.URL {
		if a.Kind == kmsg.ConfigResourceTypeTopic {
			return path("/topic/settings", "name", a.Names[0])
		}
		return "/settings"
	},
	name: func(a change.AlterConfigs) string { return a.Edits[0].Name },
}

// createTopic makes a topic, and goes to the page of it that the user may see.
func createTopic(r *request) (string, error) {
	configs, err := newConfigs(r)
	if err != nil {
		return "", failure{http.StatusBadRequest, err}
	}
	name := strings.TrimSpace(r.FormValue("name"))
	topic, err := change.ParseNewTopic(name, r.FormValue("partitions"), r.FormValue("replicas"), configs)
	if err != nil {
		return "", failure{http.StatusBadRequest, err}
	}

	p, err := change.CreateTopics{Topics: []change.NewTopic{topic}}.Plan(r.ctx, r.Cluster)
	if err != nil {
		return "", err
	}
	_, err = p.Execute(r.ctx)

	may := r.permissions()
	if !may.has(auth.Describe, auth.Topic, name) {
		return string(path("/topics", "created", name)), err
	}
	return string(frame{May: may}.TopicLink(name)), err
}

// newConfigs reads the configs of a new topic from its form, which asks for a retention, a size and compaction.
func newConfigs(r *request) ([]change.Edit, error) {
	retention := strings.TrimSpace(r.FormValue("retention"))
	size := strings.TrimSpace(r.FormValue("size"))
	switch {
	case strings.EqualFold(strings.ReplaceAll(retention, " ", ""), "forever"):
		retention = "-1"
	case retention != "" && strings.Trim(retention, "0123456789") == "": // The field's label names no unit.
		return nil, fmt.Errorf("the retention needs a unit: write %sd, %[1]sh or %[1]sms", retention)
	}

	var typed []string
	if r.FormValue("compact") != "" {
		policy := "compact"
		if size != "" || retention != "" && retention != "-1" {
			policy = "compact,delete"
			retention = cmp.Or(retention, "-1") // The form promises that a compacted topic has no age limit by default.
		}
		typed = append(typed, "cleanup.policy="+policy)
	}
	if retention != "" {
		typed = append(typed, "retention.ms="+retention)
	}
	if size != "" {
		typed = append(typed, "retention.bytes="+size)
	}
	return change.ParseEdits(config.Topics, kadm.SetConfig, typed)
}
