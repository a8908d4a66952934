package sharefetch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
)

func TestLettersWaitForTheACLThatTheirRouteLacks(t *testing.T) {
	group := auth.Resource{Type: auth.Group, Name: "g", Pattern: auth.Literal}
	jobs := auth.Resource{Type: auth.Topic, Name: "jobs", Pattern: auth.Literal}
	letters := auth.Resource{Type: auth.Topic, Name: "dlq.jobs", Pattern: auth.Literal}
	for _, c := range []struct {
		name    string
		covered []auth.Resource
		copies  bool
		want    string // the beginning of the error, or "" for none
	}{
		{"nothing has an ACL", nil, true, ""},
		{"everything has one", []auth.Resource{group, jobs, letters}, true, ""},
		{"everyone may write jobs", []auth.Resource{group, letters}, true, `topic "jobs" needs an ACL`},
		{"open letters have no copies", []auth.Resource{group, jobs}, false, ""},
		{"open letters have copies", []auth.Resource{group, jobs}, true, `topic "dlq.jobs" needs an ACL`},
		{"an open group has copies", []auth.Resource{jobs, letters}, true, `group "g" needs an ACL`},
		{"an open group has no copies", []auth.Resource{letters}, false, `group "g" needs an ACL`},
	} {
		var rules []auth.ACL
		for _, r := range c.covered {
			rules = append(rules, auth.ACL{
				Resource: r, Principal: "User:ann", Host: auth.Wildcard, Operation: auth.All, Permission: auth.Allow,
			})
		}
		acls := new(auth.ACLs).With(rules, nil)
		route := deadLetterRoute{group: group.Name, jobs: jobs.Name, dlqTopic: letters.Name, copies: c.copies}

		err := route.missingACL(&auth.Policy{ACLs: acls, AllowUncovered: true})
		if (err == nil) != (c.want == "") || !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
		for _, policy := range []*auth.Policy{nil, {ACLs: acls}, {ACLs: acls, AllowUncovered: true, Trial: true}} {
			if err := route.missingACL(policy); err != nil {
				t.Errorf("%s, with the policy %+v: %v", c.name, policy, err)
			}
		}
	}
}

func TestLettersNeedThePermissionsOfDirectorAndCopier(t *testing.T) {
	director := metadata.Director{Principal: "User:ann", Copier: metadata.Copier{Principal: "User:bob"}}
	for _, c := range []struct {
		who    auth.Principal // lacks the permission op
		op     auth.Operation
		copies bool
		want   string // the beginning of the error, or "" for none
	}{
		{"User:eve", auth.Read, true, ""},
		{"User:ann", auth.Write, false, "User:ann configured the dead-letter queue"},
		{"User:ann", auth.Read, false, "User:ann configured the dead-letter queue"},
		{"User:ann", auth.Read, true, "User:ann configured the dead-letter queue"},
		{"User:bob", auth.Read, true, "User:bob enabled record copying"},
		{"User:bob", auth.Read, false, ""},
		{"User:bob", auth.Write, true, ""},
	} {
		may := func(s access.Subject, op auth.Operation, _ auth.ResourceType, _ string) bool {
			return s.Who.Principal != c.who || op != c.op
		}
		route := deadLetterRoute{group: "g", jobs: "jobs", dlqTopic: "dlq.jobs", copies: c.copies}
		err := route.missingPermission(director, &auth.Policy{}, may)
		if (err == nil) != (c.want == "") || !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("%s lacks %s, copies %v: got %v, want %q", c.who, c.op, c.copies, err, c.want)
		}
	}
}

func TestCopiesOfJobsGoToNoTopicThatDemandsASchema(t *testing.T) {
	for _, part := range config.Guards {
		b := metadata.NewBuilder(metadata.Empty())
		b.PutTopic(&metadata.Topic{Name: "dlq.jobs", Configs: map[string]string{config.DeadLetterEnable: "true", part.Validation: "true"}})
		img := b.Build()
		for _, copies := range []bool{false, true} {
			route := deadLetterRoute{group: "g", jobs: "jobs", dlqTopic: "dlq.jobs", copies: copies}
			if err := route.refusal(img, config.Layers{}, nil, nil); (err != nil) != copies {
				t.Errorf("%s, copies %v: %v", part.Validation, copies, err)
			}
		}
	}
}
