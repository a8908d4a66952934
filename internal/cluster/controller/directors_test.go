package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

func TestDirectorFollowsTheTopicForDeadLetters(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	group, brokers := Resource{ResourceGroup, "g"}, Resource{Type: ResourceBroker}
	by := func(who auth.Principal, ops ...config.Op) ConfigChange {
		return ConfigChange{Resource: group, Ops: ops, Director: metadata.Director{Principal: who, Host: "10.0.0.1"}}
	}
	stored := metadata.DirectorPrefix + "g"
	forged := metadata.Director{Principal: "User:root", Topic: "dlq.a"}.Encode()
	for _, step := range []struct {
		what   string
		change ConfigChange
		err    error
		want   auth.Principal
	}{
		{"copies without a topic", by("User:ann", set(config.DeadLetterCopy, "true")), nil, ""},
		{"no copies", by("", set(config.DeadLetterCopy, "false")), nil, ""},
		{"a topic", by("User:ann", set(config.DeadLetterTopic, " dlq.a")), nil, "User:ann"},
		{"the same topic", by("User:bob", set(config.DeadLetterTopic, " dlq.a")), nil, "User:bob"},
		{"a refused change", by("User:ann", set(config.DeadLetterTopic, "__a")), ErrInvalidConfig, "User:bob"},
		{"another config", by("", set(config.ShareDeliveryLimit, "3")), nil, "User:bob"},
		{"forging", ConfigChange{Resource: brokers, Ops: []config.Op{set(stored, forged)}}, ErrInvalidConfig, "User:bob"},
		{"removing", ConfigChange{Resource: brokers, Ops: []config.Op{unset(stored)}}, ErrInvalidConfig, "User:bob"},
		{"replacing the brokers' configs", ConfigChange{Resource: brokers, KeepOnly: []string{config.SuperUsers}}, nil, "User:bob"},
		{"another topic through an older node", by("", set(config.DeadLetterTopic, "dlq.b")), nil, ""},
		{"that topic again", by("User:ann", set(config.DeadLetterTopic, "dlq.b")), nil, "User:ann"},
		{"replacing the group's configs", ConfigChange{Resource: group, Replace: true}, nil, ""},
	} {
		wantErr(t, step.what, fc.ctl(1).AlterConfigs(testContext(t), []ConfigChange{step.change}, false)[0].Err, step.err)
		img := fc.nodes[0].machine.Image()
		forAll, configs := img.BrokerConfigs[-1], img.GroupConfigs.At("g")
		d, _ := metadata.DirectorOf(forAll, "g", config.Layers{}.Group(configs).String(config.DeadLetterTopic))
		wantStored := step.want != "" || configs[config.DeadLetterCopy] == "true"
		if _, isStored := forAll[stored]; d.Principal != step.want || isStored != wantStored {
			t.Fatalf("%s: the director is %q, want %q; stored: %v", step.what, d.Principal, step.want, forAll)
		}
		if shown := (config.Layers{Cluster: forAll}).DescribeClusterDefault(nil); len(shown) > 0 {
			t.Errorf("%s: clients see %v", step.what, shown)
		}
	}
}

func TestCopierStaysUntilTheCopiesAreSetAgain(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	for _, step := range []struct {
		what string
		by   auth.Principal
		op   config.Op
		want auth.Principal
	}{
		{"copies without a topic", "User:eve", set(config.DeadLetterCopy, " TRUE"), "User:eve"},
		{"a topic", "User:ann", set(config.DeadLetterTopic, "dlq.a"), "User:eve"},
		{"no topic", "", unset(config.DeadLetterTopic), "User:eve"},
		{"another topic", "User:ann", set(config.DeadLetterTopic, "dlq.b"), "User:eve"},
		{"copies again", "User:bob", set(config.DeadLetterCopy, "true"), "User:bob"},
		{"no copies", "", unset(config.DeadLetterCopy), ""},
	} {
		change := ConfigChange{
			Resource: Resource{ResourceGroup, "g"},
			Ops:      []config.Op{step.op},
			Director: metadata.Director{Principal: step.by},
		}
		wantErr(t, step.what, fc.ctl(1).AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err, nil)
		d := metadata.StoredDirector(fc.nodes[0].machine.Image().BrokerConfigs[-1], "g")
		if d.Copier.Principal != step.want {
			t.Fatalf("%s: the copier is %q, want %q", step.what, d.Copier.Principal, step.want)
		}
	}
}

func TestDirectorIsRestoredWithItsCluster(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 1)
	want := metadata.Director{Principal: "User:ann", Host: "10.0.0.1", Topic: "dlq.a"}
	change := ConfigChange{Resource: Resource{ResourceGroup, "g"}, Ops: []config.Op{set(config.DeadLetterTopic, "dlq.a")}, Director: want}
	wantErr(t, "directing", fc.ctl(1).AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err, nil)
	saved, err := EncodeImage(fc.nodes[0].machine.Image())
	wantErr(t, "saving", err, nil)
	restored := metadata.NewBuilder(testImage(3))
	wantErr(t, "restoring", applyUseBucket(restored, &controllerpb.UseBucket{Image: saved}), nil)
	if got, _ := metadata.DirectorOf(restored.BrokerConfigs(-1), "g", "dlq.a"); got.Encode() != want.Encode() {
		t.Errorf("the director is %+v, want %+v", got, want)
	}
}
