package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func TestOnlyADescendantOfTheBackupDecidesAboutAccess(t *testing.T) {
	var owners []string
	for i, cluster := range []string{"first", "own", "next"} {
		owners = append(owners, fmt.Sprintf("%06d-%s", i+1, cluster))
	}
	restored := metadata.Bucket{Restored: true}
	backup := &metadata.Image{ClusterID: "own", Index: 5}
	for name, c := range map[string]struct {
		img  metadata.Image
		want bool
	}{
		"a later state":            {metadata.Image{ClusterID: "own", Index: 6}, true},
		"an earlier state":         {metadata.Image{ClusterID: "own", Index: 4}, false},
		"a restored successor":     {metadata.Image{ClusterID: "next", Index: 1, Bucket: restored}, true},
		"a new owner of the space": {metadata.Image{ClusterID: "next", Index: 9}, false},
		"a predecessor":            {metadata.Image{ClusterID: "first", Index: 9, Bucket: restored}, false},
	} {
		if got := succeeds(&c.img, backup, owners); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestARestoreTakesTheLatestAccessAndKeepsTheDenialsOfDeletedTopics(t *testing.T) {
	acl := func(name string, pattern auth.Pattern, p auth.Permission) auth.ACL {
		resource := auth.Resource{Type: auth.Topic, Name: name, Pattern: pattern}
		return auth.ACL{Resource: resource, Principal: "User:eve", Host: "*", Operation: auth.Read, Permission: p}
	}
	state := func(configs map[string]string, topics []objformat.Topic, acls ...auth.ACL) savedState {
		img := metadata.Empty()
		img.BrokerConfigs[-1] = configs
		img.ACLs = img.ACLs.With(acls, nil)
		return savedState{img: img, topics: topics}
	}
	topics := []objformat.Topic{{Name: "kept", ID: uuid.UUID{1}}, {Name: "gone", ID: uuid.UUID{2}}}
	backup := state(
		map[string]string{config.SuperUsers: "User:old", config.AllowWithoutACL: "true", "log.retention.ms": "1"}, topics,
		acl("kept", auth.Literal, auth.Allow), acl("kept", auth.Literal, auth.Deny), acl("go", auth.Prefixed, auth.Deny))
	later := state(
		map[string]string{config.SuperUsers: "User:new", "log.retention.ms": "2"}, topics[:1],
		acl("new", auth.Literal, auth.Deny))

	later.img.Revocations = certs.RevocationList{{Subject: "CN=eve"}}

	got := withAccessOf(backup, later)
	if len(got.Revocations) != 1 {
		t.Error("the restore has undone the revocation of a certificate")
	}
	wantACLs := []auth.ACL{acl("gone", auth.Literal, auth.Deny), acl("new", auth.Literal, auth.Deny)}
	if acls := got.ACLs.List(auth.Everything); !slices.Equal(acls, wantACLs) {
		t.Errorf("the ACLs are %v, want %v", acls, wantACLs)
	}
	wantConfigs := map[string]string{config.SuperUsers: "User:new", "log.retention.ms": "1"}
	if !maps.Equal(got.BrokerConfigs[-1], wantConfigs) {
		t.Errorf("the configs are %v, want %v", got.BrokerConfigs[-1], wantConfigs)
	}
}

func TestARestoreOpensADeletedTopicToNobodyNew(t *testing.T) {
	named := auth.Resource{Type: auth.Topic, Name: "gone", Pattern: auth.Literal}
	hr := auth.ACL{Resource: named, Principal: "User:hr", Host: "*", Operation: auth.Read, Permission: auth.Allow}
	intern := hr
	intern.Principal = "User:intern"
	cover := auth.ACL{Resource: named, Principal: "User:nobody", Host: "*", Operation: auth.Read, Permission: auth.Deny}

	type acls = []auth.ACL
	state := func(id byte, list acls) savedState {
		img := metadata.Empty()
		img.ACLs = img.ACLs.With(list, nil)
		return savedState{img: img, topics: []objformat.Topic{{Name: "gone", ID: uuid.UUID{id}}}}
	}
	for name, c := range map[string]struct{ old, later, want acls }{
		"its grant is removed":  {old: acls{hr}, want: acls{cover}},
		"its name is reused":    {old: acls{hr}, later: acls{intern}, want: acls{cover}},
		"its grant has stayed":  {old: acls{hr}, later: acls{hr, intern}, want: acls{hr}},
		"it has never had ACLs": {},
	} {
		got := withAccessOf(state(1, c.old), state(2, c.later)).ACLs.List(auth.Everything)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the ACLs are %v, want %v", name, got, c.want)
		}
	}
}

func TestASecuredNodeRestoresNoBackupWithoutAMode(t *testing.T) {
	for mode, want := range map[string]error{"": ErrModeUnknown, config.AuthorizerOff: nil, config.AuthorizerEnforce: nil} {
		img := metadata.Empty()
		if mode != "" {
			img.BrokerConfigs[-1] = map[string]string{config.AuthorizerMode: mode}
		}
		image, err := controller.EncodeImage(img)
		if err != nil {
			t.Fatal(err)
		}

		r := clusterRestore{Service: &Service{Config: Config{NeedsMode: true, Settings: config.Remote{RestoreOldAccess: true}}}}
		if got := r.checkMode(t.Context(), objformat.Manifest{Image: image}); !errors.Is(got, want) {
			t.Errorf("with the mode %q: %v", mode, got)
		}
	}
}
