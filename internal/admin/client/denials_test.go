package client

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth"
)

func TestMissingNeeds(t *testing.T) {
	topic, group, someTopic := OnTopic(auth.Read, "t"), OnGroup(auth.Read, "g"), OnTopic(auth.Describe, "")
	needs := []Need{topic, group, someTopic}
	for _, c := range []struct {
		name    string
		denial  error
		allowed []bool
		want    []Need
	}{
		{"all that is missing, whatever failed first", kerr.GroupAuthorizationFailed, []bool{false, false, false}, []Need{topic, group}},
		{"a named topic explains the error", kerr.TopicAuthorizationFailed, []bool{false, true, false}, []Need{topic}},
		{"only another topic explains the error", kerr.TopicAuthorizationFailed, []bool{true, true, false}, []Need{someTopic}},
		{"it was granted meanwhile", kerr.GroupAuthorizationFailed, []bool{true, true, false}, nil},
		{"Kafka gives no answer", kerr.GroupAuthorizationFailed, nil, []Need{group}},
	} {
		if got := missingNeeds(c.denial, needs, c.allowed); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestNeedsAreFoundInJoinedErrors(t *testing.T) {
	a, b := OnTopic(auth.Read, "a"), OnTopic(auth.Write, "b")
	err := errors.Join(
		fmt.Errorf("first: %w", Needing(kerr.TopicAuthorizationFailed, a)),
		Needing(kerr.NotLeaderForPartition, OnTopic(auth.Read, "not denied")),
		Needing(kerr.TopicAuthorizationFailed, b),
	)
	if got := needsIn(err); !slices.Equal(got, []Need{a, b}) {
		t.Errorf("%v", got)
	}
}

func TestALackHasCommandsForAShell(t *testing.T) {
	const grant = "\nAn administrator can grant it, unless an ACL denies it:\n  chronik acl allow "
	for _, c := range []struct {
		lack Lack
		want string
	}{
		{Lack{Who: "User:ann"}, ""},
		{Lack{Who: "User:CN=ann lee", Missing: []Need{OnCluster(auth.Describe), OnCluster(auth.AlterConfigs), OnCluster(auth.Describe)}},
			"This needs the permission describe and alter-configs on the cluster." + grant + "'CN=ann lee' describe,alter-configs --cluster"},
		{Lack{Who: "User:Group:x", Missing: []Need{OnGroup(auth.Read, "a,b")}},
			"This needs the permission read on the group a,b." + grant + `User:Group:x read --group '"a,b"'`},
		{Lack{Who: "User:ann", Missing: []Need{OnGroup(auth.Read, "\x1b")}},
			`This needs the permission read on the group \x1b.` + grant + `ann read --group '"\u001b"'`},
		{Lack{Missing: []Need{OnTopic(auth.Describe, "")}},
			"This needs the permission describe on each topic involved." + grant + "USER describe --topic NAME"},
		{Lack{Who: "User:ann", Groups: []string{"pay"}, Missing: []Need{OnTopic(auth.Write, "t")}},
			"This needs the permission write on the topic t.\nAn administrator can grant it to you or to one of your groups, such as Group:pay, " +
				"unless an ACL denies it:\n  chronik acl allow ann write --topic t"},
	} {
		if got := c.lack.String(); got != c.want {
			t.Errorf("got\n%s\nwant\n%s", got, c.want)
		}
	}
}
