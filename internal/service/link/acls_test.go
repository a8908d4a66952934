package link

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func aclOn(topic string, permission auth.Permission) auth.ACL {
	resource := auth.Resource{Type: auth.Topic, Name: topic, Pattern: auth.Literal}
	if prefix, ok := strings.CutSuffix(topic, "…"); ok {
		resource = auth.Resource{Type: auth.Topic, Name: prefix, Pattern: auth.Prefixed}
	}
	return auth.ACL{Resource: resource, Principal: "User:ann", Host: "*", Operation: auth.Read, Permission: permission}
}

func TestWhichACLsALinkOwns(t *testing.T) {
	const stays = "stays until you remove it here"
	for _, c := range []struct {
		name                     string
		acl                      auth.ACL
		atSource, copied, exists bool
		want                     bool
		note                     string
	}{
		{"new at the source", aclOn("mirror", auth.Allow), true, false, false, true, ""},
		{"copied before", aclOn("mirror", auth.Allow), true, true, true, true, ""},
		{"created here by somebody else", aclOn("mirror", auth.Allow), true, false, true, false, ""},
		{"deleted here", aclOn("mirror", auth.Allow), true, true, false, false, ""},
		{"deleted at the source", aclOn("mirror", auth.Deny), false, true, true, false, ""},
		{"a grant on a promoted topic is deleted", aclOn("promoted", auth.Allow), false, true, true, false, ""},
		{"a denial on a promoted topic stays", aclOn("promoted", auth.Deny), false, true, true, true, stays},
		{"so does one on its prefix", aclOn("pro…", auth.Deny), false, true, true, true, stays},
		{"so does one on all topics", aclOn("*", auth.Deny), false, true, true, true, stays},
		{"a grant on a topic of this cluster", aclOn("own", auth.Allow), true, false, false, false, "is skipped"},
		{"a grant on another link's mirror", aclOn("foreign", auth.Allow), true, false, false, false, "is skipped"},
		{"a denial on a topic of this cluster", aclOn("own", auth.Deny), true, false, false, true, ""},
		{"a grant on a topic that is to come", aclOn("later", auth.Allow), true, false, false, true, ""},
	} {
		list := func(has bool) []auth.ACL {
			if !has {
				return nil
			}
			return []auth.ACL{c.acl}
		}
		img := imageOf(
			topicWith("mirror", mirrorIn(metadata.Copying)),
			topicWith("promoted", mirrorIn(metadata.Promoted)),
			topicWith("foreign", &metadata.Mirror{Link: "other"}),
			topicWith("own", nil),
		)
		img.ACLs = img.ACLs.With(list(c.exists), nil)
		var o outcome
		if got := planACLs(img, "l", list(c.copied), list(c.atSource), &o); !slices.Equal(got, list(c.want)) {
			t.Errorf("%s: the link owns %v, want %v", c.name, got, list(c.want))
		}
		checkFindings(t, c.name, o, c.note)
	}
}

func TestNoACLIsCopiedWithoutAllDenials(t *testing.T) {
	valid := aclOn("t", auth.Allow)
	onCluster := valid
	onCluster.Resource = auth.Resource{Type: auth.Cluster, Name: auth.ClusterName, Pattern: auth.Literal}
	for _, c := range []struct {
		name          string
		other         auth.ACL
		want          []auth.ACL
		note, refusal string
	}{
		{"the same twice", valid, []auth.ACL{valid}, "", ""},
		{"an ACL on the cluster", onCluster, []auth.ACL{valid}, "", ""},
		{"an invalid grant", aclOn("", auth.Allow), []auth.ACL{valid}, "is skipped", ""},
		{"an invalid denial", aclOn("", auth.Deny), nil, "", "no ACL is copied"},
	} {
		var o outcome
		got, err := copyableACLs([]auth.ACL{valid, c.other}, &o)
		checkError(t, c.name, err, c.refusal)
		checkFindings(t, c.name, o, c.note)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestByDefaultALinkCopiesOnlyTheDenialsOnItsMirrors(t *testing.T) {
	deny := func(topic string) auth.ACL { return aclOn(topic, auth.Deny) }
	fence := deny("mirror")
	fence.Operation = auth.Write
	type acls = []auth.ACL
	for name, c := range map[string]struct{ atSource, copied, want acls }{
		"on the mirror":            {atSource: acls{deny("mirror")}, want: acls{deny("mirror")}},
		"on its prefix and on all": {atSource: acls{deny("*"), deny("mi…")}, want: acls{deny("mirror")}},
		"on other topics":          {atSource: acls{deny("own"), deny("p…")}},
		"of writes":                {atSource: acls{fence}},
		"gone at the source":       {copied: acls{deny("mirror")}},
		"on a former mirror":       {atSource: acls{deny("p…")}, copied: acls{deny("promoted")}, want: acls{deny("promoted")}},
		"a grant from --acls":      {copied: acls{aclOn("own", auth.Allow)}, want: acls{aclOn("own", auth.Allow)}},
	} {
		if got := mirrorDenials([]string{"mirror"}, c.copied, c.atSource); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestACopiedGrantOpensNoTopicOfThisCluster(t *testing.T) {
	allow := func(topic string) auth.ACL { return aclOn(topic, auth.Allow) }
	img := imageOf(topicWith("promoted", mirrorIn(metadata.Promoted)), topicWith("mine", nil))
	img.ACLs = img.ACLs.With([]auth.ACL{allow("min…")}, nil)
	for atSource, want := range map[auth.ACL][]auth.ACL{
		allow("*"):            {allow("mirror"), allow("promoted")},
		allow("mi…"):          {allow("mirror")},
		allow("mir…"):         {allow("mir…")},
		allow("min…"):         {allow("min…")}, // It exists already.
		aclOn("*", auth.Deny): {aclOn("*", auth.Deny)},
	} {
		got := narrowGrants(img, "l", []string{"mirror"}, []auth.ACL{atSource}, &outcome{})
		if !slices.Equal(got, want) {
			t.Errorf("%v is copied as %v, want %v", atSource, got, want)
		}
	}
}

func TestACopiedDenialClosesNoMirrorThatIsOpenToEverybody(t *testing.T) {
	covered := aclOn("covered", auth.Deny)
	here := metadata.Empty().ACLs.With([]auth.ACL{aclOn("cov…", auth.Allow)}, nil)

	var o outcome
	got := keepOpen(here, []auth.ACL{covered, aclOn("open", auth.Deny)}, &o)
	if !slices.Equal(got, []auth.ACL{covered}) || len(o.problems) != 1 {
		t.Errorf("the link copies %v, with the problems %q", got, o.problems)
	}
}
