package gateway

import (
	"cmp"
	_ "embed"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// The content types of responses.
const (
	plainJSON     = "application/json"
	confluentJSON = "application/vnd.kafka.v2+json"
	plainText     = "text/plain; charset=utf-8"
	eventStream   = "text/event-stream"
)

// route is an operation of openapi.json.
type route struct {
	name         string // its operationId, and its label in metrics
	method, path string
	params       []string // the query parameters; a trailing * marks one that may be repeated
	answers      string
	serve        func(*exchange) error
	// audit has the events of the Kafka requests that the route makes for its client, or says why there are none.
	audit audit.Declaration
}

var (
	writeParams = []string{"key", "partition", "time", "header*", "keep*", "input", "partitioner", "subject", "message", "key_subject", "key_message"}
	readParams  = []string{"from", "cursor", "partition*", "max", "wait", "decode"}
	// eventIDParams are what polyfills of EventSource send in place of the header Last-Event-ID.
	eventIDParams = []string{"lastEventId", "evs_last_event_id"}
	// senderParams are added by senders whose users can't turn that off. Every route accepts them. docs/http.md has
	// their sources.
	senderParams = append([]string{"bodySHA256", "_", "evs_preamble", "evs_buffer_size_limit"}, eventIDParams...)
)

// writes declares the routes that produce. The first write may create its topic.
var writes = audit.Logs(audit.TopicsAutoCreated)

var routes = []route{
	{"write", "POST", "/topics/{topic}/records", writeParams, plainJSON, serveWrite, writes},
	{"read", "GET", "/topics/{topic}/records", readParams, plainJSON, serveRead, audit.ReadOnly},
	{"take", "POST", "/groups/{group}/take", []string{"topic", "max", "wait", "decode"}, plainJSON, serveTake, audit.Consuming},
	{"accept", "POST", "/groups/{group}/accept", nil, plainJSON, settling(share.Accept), audit.Consuming},
	{"release", "POST", "/groups/{group}/release", nil, plainJSON, settling(share.Release), audit.Consuming},
	{"reject", "POST", "/groups/{group}/reject", nil, plainJSON, settling(share.Reject), audit.Consuming},
	{"renew", "POST", "/groups/{group}/renew", nil, plainJSON, settling(share.Renew), audit.Consuming},
	{"produce", "POST", "/topics/{topic}", []string{"async", "partitioner"}, confluentJSON, serveProduce, writes},
	{"produceToPartition", "POST", "/topics/{topic}/partitions/{partition}", []string{"async"}, confluentJSON, serveProduce, writes},
	{"listTopics", "GET", "/topics", nil, confluentJSON, serveTopics, audit.ReadOnly},
	{"getTopic", "GET", "/topics/{topic}", nil, confluentJSON, serveTopic, audit.ReadOnly},
	{"listPartitions", "GET", "/topics/{topic}/partitions", nil, confluentJSON, servePartitions, audit.ReadOnly},
	{"getPartition", "GET", "/topics/{topic}/partitions/{partition}", nil, confluentJSON, servePartition, audit.ReadOnly},
	{"getOffsets", "GET", "/topics/{topic}/partitions/{partition}/offsets", nil, confluentJSON, serveOffsets, audit.ReadOnly},
	{"getOpenAPI", "GET", "/openapi.json", nil, plainJSON, constant(openAPI), audit.ReadOnly},
	{"getReadiness", "GET", "/readyz", nil, plainText, serveReadiness, audit.ReadOnly},
	{"getRoot", "GET", "/", nil, plainJSON, constant(marshal(map[string]string{"openapi": "/openapi.json"})), audit.ReadOnly},
}

// AuditDeclarations returns what each route writes to the audit log, by method and path.
func AuditDeclarations() map[string]audit.Declaration {
	all := map[string]audit.Declaration{}
	for _, r := range routes {
		all[r.method+" "+r.path] = r.audit
	}
	return all
}

// noRoute stands for the route of a request that has none.
var noRoute = route{name: "unknown", answers: plainJSON}

// checkRoute serves HEAD for the path of records. Webhook senders check their URL with it. Unlike GET it takes the
// parameters of a write, and needs neither the permission to read nor a topic, which the first write may create.
var checkRoute = route{name: "check", params: slices.Concat(writeParams, readParams), answers: plainJSON, serve: func(x *exchange) error {
	x.begin(http.StatusOK, plainJSON)
	return nil
}}

func serveReadiness(x *exchange) error {
	if err := x.g.cfg.Ready(); err != nil {
		return Refuse(http.StatusServiceUnavailable, "%v", err)
	}
	x.answer(http.StatusOK, []byte("ok\n"))
	return nil
}

//go:embed openapi.json
var openAPI []byte

func constant(body []byte) func(*exchange) error {
	return func(x *exchange) error {
		x.answer(http.StatusOK, body)
		return nil
	}
}

func segments(path string) []string {
	return strings.FieldsFunc(path, func(c rune) bool { return c == '/' })
}

// findRoute sets the route, and the values of its path. No http.ServeMux is used, because it would
// redirect the //topics of clients whose base address ends with a slash.
func (x *exchange) findRoute() error {
	given := segments(x.r.URL.EscapedPath())
	var allowed []string
	for i := range routes {
		pattern := segments(routes[i].path)
		if !slices.EqualFunc(pattern, given, func(p, g string) bool { return p == g || p[0] == '{' }) {
			continue
		}
		methods := []string{routes[i].method}
		if routes[i].method == http.MethodGet {
			methods = append(methods, http.MethodHead)
		}
		if !slices.Contains(methods, x.r.Method) {
			allowed = append(allowed, methods...)
			continue
		}
		x.route = &routes[i]
		if x.r.Method == http.MethodHead && x.route.name == "read" {
			x.route = &checkRoute
		}
		for at, p := range pattern {
			if p[0] == '{' {
				value, _ := url.PathUnescape(given[at]) // EscapedPath is valid.
				x.r.SetPathValue(strings.Trim(p, "{}"), value)
			}
		}
		return nil
	}
	switch {
	case allowed != nil:
		x.w.Header().Set("Allow", strings.Join(allowed, ", "))
		return Refuse(http.StatusMethodNotAllowed, "this path takes %s", strings.Join(allowed, " and "))
	case given[0] == "consumers":
		return Refuse(http.StatusNotFound, "there are no consumer instances: read with GET /topics/TOPIC/records, "+
			"or take jobs with POST /groups/GROUP/take")
	case given[0] == "v3", given[0] == "kafka":
		return Refuse(http.StatusNotFound, "there is no API v3: write with POST /topics/TOPIC/records, or with v2's POST /topics/TOPIC")
	}
	return Refuse(http.StatusNotFound, "there is no such path: GET /openapi.json lists all")
}

// parseQuery reads the parameters of a request, and refuses those that the route does not take. It first drops
// senderParams, and those that the parameter ignore names.
func (r *route) parseQuery(raw string) (url.Values, error) {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, malformed("the parameters can't be read (%v): write %% as %%25, and ; as %%3B", err)
	}
	ignored := strings.Split(strings.Join(query["ignore"], ","), ",")
	for _, name := range slices.Concat(ignored, senderParams, []string{"ignore"}) {
		query.Del(name)
	}
	for name, values := range query {
		switch {
		case slices.Contains(r.params, name+"*"):
		case !slices.Contains(r.params, name) || strings.HasSuffix(name, "*"):
			known := strings.ReplaceAll(strings.Join(r.params, ", "), "*", "")
			return nil, malformed("the parameter %.40q is unknown: this request takes %s (if your sender adds it, name it in ignore=)",
				name, cmp.Or(known, "none"))
		case len(values) > 1:
			return nil, malformed("the parameter %s is given more than once", name)
		}
	}
	return query, nil
}
