package console

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/history"
)

// memberSite has ann logged in. She may use the topic and the group "hers", and only write to the topic "outbox".
func memberSite(t *testing.T) *site {
	s := serve(t, enforced)
	for _, name := range []string{"hers", "outbox", "covert"} {
		s.topic(name, 1)
		s.write(&kgo.Record{Topic: name})
		s.commit(name, name, 0)
	}

	s.permit(auth.Allow, auth.Read, auth.Topic, "hers", "*")
	s.permit(auth.Allow, auth.Write, auth.Topic, "hers", "*")
	s.permit(auth.Allow, auth.Write, auth.Topic, "outbox", "*")
	s.permit(auth.Allow, auth.Read, auth.Group, "hers", "*")
	s.logIn("ann")
	return s
}

func TestAMemberStartsWithTheirTopicsAndGroups(t *testing.T) {
	s := memberSite(t)
	s.shows("/", "/topic?name=hers", "/group?name=hers", `"behind">1<`, "2 topics")

	s.graphed("/", "Records written <b>1/s", func() {
		var records []*kgo.Record
		for range int(history.Step.Seconds()) {
			records = append(records, &kgo.Record{Topic: "hers"}, &kgo.Record{Topic: "covert"})
		}
		s.write(records...)
	})

	if status, _ := s.ask("GET", "/", nil, "Accept", "application/json"); status != http.StatusForbidden {
		t.Errorf("the cluster's status as JSON: %d", status)
	}
}

func TestEveryLinkOfAMemberOpens(t *testing.T) {
	s := memberSite(t)
	link := regexp.MustCompile(`<a [^>]*href="(/[^"]*)"`)
	forbidden := regexp.MustCompile(`Create a topic|Delete the|Delete offsets|More partitions`)

	visited := map[string]bool{}
	var visit func(path string)
	visit = func(path string) {
		if visited[path] {
			return
		}
		visited[path] = true

		body := s.page(path)
		if offer := forbidden.FindString(body); offer != "" {
			t.Errorf("%s offers %q", path, offer)
		}
		for _, match := range link.FindAllStringSubmatch(body, -1) {
			visit(html.UnescapeString(match[1]))
		}
	}
	visit("/")
	visit("/find?q=o")

	if !visited["/topic/traffic?name=outbox"] {
		t.Errorf("only these pages were reached: %v", visited)
	}
	s.shows("/topic?name=hers", "Write a record")
	s.shows("/group?name=hers", "Reset offsets")
}

func TestTheMenuHasExactlyThePagesThatOpen(t *testing.T) {
	s := memberSite(t)
	s.topic(client.SchemasTopic, 1)
	pages := []string{"/topic/settings?name=hers"}
	for _, m := range menu {
		pages = append(pages, m.Path)
	}

	check := func(when string) {
		body := s.page("/topic?name=hers")
		for _, path := range pages {
			offered := strings.Contains(body, `href="`+path+`"`)
			if status, _ := s.ask("GET", path, nil); offered != (status == http.StatusOK) {
				t.Errorf("%s: %s responds with %d, and is offered: %v", when, path, status, offered)
			}
		}
	}

	check("as a member")
	s.permit(auth.Allow, auth.Read, auth.Topic, client.SchemasTopic, "*")
	s.permit(auth.Allow, auth.Describe, auth.Cluster, auth.ClusterName, "*")
	check("with describe")
	s.permit(auth.Allow, auth.DescribeConfigs, auth.Cluster, auth.ClusterName, "*")
	s.permit(auth.Allow, auth.DescribeConfigs, auth.Topic, "hers", "*")
	check("with describe and describe-configs")
	s.permit(auth.Deny, auth.Describe, auth.Cluster, auth.ClusterName, "127.0.0.1")
	check("with a denial of describe")
	s.configure(config.AuthorizerMode, config.AuthorizerTrial)
	check("in trial mode")
}

func TestUndecodedRecordsNameTheMissingPermission(t *testing.T) {
	const missing = "permission read on topic _schemas"
	s := memberSite(t)
	s.write(&kgo.Record{Topic: "hers", Value: []byte{0, 0, 0, 0, 0, 0, 0, 7}})
	if strings.Contains(s.page("/topic?name=hers"), missing) {
		t.Error("a binary number is said to need a schema")
	}

	s.write(&kgo.Record{Topic: "hers", Value: append([]byte{0, 0, 0, 0, 17}, annAvro...)})
	subject, err := given{Text: "hers-value"}.pack()
	s.must(err)
	for _, path := range []string{"/topic?name=hers", "/topic?name=hers&find=id%3D1", "/topic/export?name=hers&find=id%3D1",
		"/record?name=hers&partition=0&offset=2", "/topic?name=hers&schema=" + subject} {
		if _, body := s.ask("GET", path, nil); !strings.Contains(body, missing) {
			t.Errorf("%s:\n%s", path, body)
		}
	}

	s.permit(auth.Allow, auth.Read, auth.Topic, client.SchemasTopic, "*")
	s.shows("/topic?name=hers", "which is not in this cluster")
}
