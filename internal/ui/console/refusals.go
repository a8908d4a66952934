package console

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// refused reports whether an error is for the lack of a permission.
func refused(err error) bool { return client.Denied(err) }

// needs has the operations that a page or a change needs, as chronik acl allow takes them. An empty
// field stands for describe.
type needs struct{ topic, group, cluster, transaction string }

// pageNeeds has the needs by the path of a page, and changeNeeds by the path of a form. A page
// that shows a change needs the same as its form.
var (
	pageNeeds = map[string]needs{
		"/topic": {topic: "read"}, "/topic/follow": {topic: "read"}, "/record": {topic: "read"}, "/record/value": {topic: "read"},
		"/topic/export": {topic: "read"}, "/topics": {}, "/moves": {},
		"/topic/partitions": {topic: "describe,describe-configs"}, "/topic/settings": {topic: "describe,describe-configs"},
		"/setting":  {topic: "describe,describe-configs", cluster: "describe-configs"},
		"/settings": {cluster: "describe-configs"}, "/quotas": {cluster: "describe-configs"}, "/quota": {cluster: "describe-configs"},
		"/access": {cluster: "describe,describe-configs"},
	}
	changeNeeds = map[string]needs{
		"/topics": {topic: "create"}, "/topic/write": {topic: "write"}, "/topic/grow": {topic: "alter"},
		"/topic/trim": {topic: "delete"}, "/topic/delete": {topic: "delete"},
		"/setting/change": {topic: "describe,alter-configs", cluster: "alter-configs"},
		"/group/skip":     {topic: "read", group: "read"},
		"/group/offsets":  {topic: "read", group: "read"}, "/group/delete": {group: "delete"},
		"/moves": {cluster: "alter-configs"}, "/moves/throttle": {topic: "alter-configs", cluster: "describe,alter-configs"},
		"/moves/cancel": {cluster: "alter"}, "/node/drain": {cluster: "describe,alter-configs"}, "/node/remove": {cluster: "alter"},
		"/node/drain/cancel": {cluster: "alter-configs"},
		"/access/user":       {cluster: "alter"}, "/user/delete": {cluster: "alter"}, "/access/add": {cluster: "alter"},
		"/access/remove": {cluster: "alter"}, "/access/mode": {cluster: "alter-configs"}, "/quota/change": {cluster: "alter-configs"},
		"/transaction/abort": {transaction: "write"}, "/topic/replicas": {cluster: "alter"},
		"/record/produce": {topic: "read"}, "/group/delete-offsets": {topic: "read", group: "delete"}, "/access/grant": {cluster: "alter"},
		"/user/rotate": {cluster: "alter"}, "/user/end-rotation": {cluster: "alter"}, "/clients/disconnect": {cluster: "alter"},
	}
)

// topicError is the error of an operation on a topic. A denial then names these instead of the needs of the page.
type topicError struct {
	operation, topic string
	error
}

func (e topicError) Unwrap() error { return e.error }

// refusal turns an authorization error into a problem that names the missing permission and the command
// that grants it.
func (r *request) refusal(err error) problem {
	n, ok := pageNeeds[r.URL.Path]
	if !ok || r.Method == http.MethodPost {
		n = changeNeeds[r.URL.Path]
	}
	topic, group := r.FormValue("name"), ""
	if strings.HasPrefix(r.URL.Path, "/group") {
		topic, group = r.FormValue("topic"), topic
	} else if name, ok := strings.CutPrefix(r.FormValue("of"), "topic:"); ok {
		topic = name
	}
	operations, flag, what := n.cluster, "--cluster", "the cluster"
	on := func(needed, kind, noun, name, unknown string) {
		literal := auth.Resource{Name: cmp.Or(name, unknown), Pattern: auth.Literal}
		operations, flag, what = needed, "--"+kind+" "+quote(literal.Typed()), noun+" "+name
		if name == "" {
			what = "a " + noun
		}
	}
	var other topicError
	var missing client.Missing
	switch {
	case errors.As(err, &missing) && missing.Need.Type != auth.Cluster:
		noun := map[auth.ResourceType]string{auth.Topic: "topic", auth.Group: "group", auth.TransactionalID: "transactional id"}[missing.Need.Type]
		on(strings.ToLower(missing.Need.Operation.String()), strings.ReplaceAll(noun, " ", "-"), noun, missing.Need.Name, "")
	case errors.As(err, &other):
		on(other.operation, "topic", "topic", other.topic, "TOPIC")
	case errors.Is(err, kerr.TopicAuthorizationFailed) && strings.HasPrefix(r.URL.Path, "/schema"):
		on("read", "topic", "topic", client.SchemasTopic, "TOPIC")
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		on(n.topic, "topic", "topic", topic, "TOPIC")
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		on(n.group, "group", "group", group, "GROUP")
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		on(n.transaction, "transactional-id", "transactional id", r.FormValue("id"), "ID")
	case errors.As(err, new(client.SuperOnly)): // no ACL helps
		return problem{Error: sentence(err)}
	}
	operations = cmp.Or(operations, "describe")
	help := "An administrator can grant it, unless an ACL denies it:"
	if operations == "alter" && flag == "--cluster" {
		help = client.AlterWarning + " " + help
	}

	as := r.as()
	return problem{
		Error:   "This needs the permission " + strings.ReplaceAll(operations, ",", " and ") + " on " + what + ".",
		Help:    help,
		Command: "chronik acl allow " + quote(as.Identity().Principal.Argument()) + " " + operations + " " + flag,
	}
}
