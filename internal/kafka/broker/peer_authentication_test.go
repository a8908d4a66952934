package broker

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// about fills a request, so that it is about the topic, group, transactional id and user of one
// name: each list gets an element, and each text is the name.
func about(v reflect.Value, name string, id uuid.UUID, records []byte) {
	if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
		d.Default()
	}
	for i := range v.NumField() {
		f, field := v.Field(i), v.Type().Field(i)
		switch {
		case !field.IsExported() || field.Name == "Version" || field.Name == "UnknownTags":
		case field.Name == "Records":
			f.SetBytes(bytes.Clone(records))
		case f.Type() == reflect.TypeFor[[16]byte]() && strings.HasSuffix(field.Name, "ID"):
			f.Set(reflect.ValueOf([16]byte(id)))
		default:
			fillValue(f, field.Name, name, id, records)
		}
	}
}

func fillValue(f reflect.Value, field, name string, id uuid.UUID, records []byte) {
	switch f.Kind() {
	case reflect.String:
		f.SetString(name)
	case reflect.Pointer:
		if f.Type().Elem().Kind() == reflect.String {
			f.Set(reflect.ValueOf(&name))
		}
	case reflect.Struct:
		about(f, name, id, records)
	case reflect.Slice:
		if f.Type().Elem().Kind() != reflect.Uint8 {
			f.Set(reflect.MakeSlice(f.Type(), 1, 1))
			fillValue(f.Index(0), field, name, id, records)
		}
	case reflect.Array:
		f.Set(reflect.ValueOf([16]byte(id)))
	case reflect.Int8: // the types of ACLs and configs: a topic, a literal name, Read, Allow
		switch field {
		case "ResourceType":
			f.SetInt(2)
		case "PatternType", "ResourcePatternType", "ResourcePatternTypeFilter", "Operation", "PermissionType":
			f.SetInt(3)
		}
	}
}

// coordinateTransactions gives the nodes coordinators of transactions that have no log yet.
func (f *fleet) coordinateTransactions(t *testing.T) {
	t.Helper()
	for _, n := range f.nodes {
		co, err := txn.New(txn.Config{Clock: clock.System{}, Partitions: func() int32 { return 1 }, Log: func(int32) (coord.Log, bool) { return nil, false },
			End: func(txn.Partition, partition.Ending, func(error)) {}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(co.Close)
		n.b.coordinators.transactions = co
	}
}

// loadGroups returns when every node coordinates consumer groups.
func (f *fleet) loadGroups(t *testing.T) {
	t.Helper()
	findCoordinator(f.nodes[1].dial(t), 4, "secret")
	for _, n := range f.nodes {
		poll.Until(t, time.Minute, "groups are loaded", func() bool {
			return ask[*kmsg.ListGroupsResponse](n.dial(t), 0, kmsg.NewPtrListGroupsRequest()).ErrorCode == 0
		})
	}
}

// A client without permissions can neither change a topic, a group, a transactional id or a user,
// nor find out whether it exists. Every API gives it the same answer in both cases: by each kind of
// listener, on the node that leads the topic, on the coordinator of the group, and on any other
// node.
func TestStrangersLearnNothingWhereverTheyAsk(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	f := newGroupFleet(t, 3)
	f.coordinateTransactions(t)
	f.addUser("secret", "x")
	f.topic("secret", 1, 2)
	f.loadGroups(t)
	listenerConns := f.connectToListeners(t)
	f.allow("somebody", auth.All, auth.Topic, "secret")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	before, records := f.nodes[1].Image(), batch(t, "x", 1)
	guess := uuid.New() // ids of topics can't be guessed
	for a := range served() {
		for _, version := range []int16{a.min, a.max} {
			for _, d := range listenerConns {
				answer := func(name string, id uuid.UUID) string { // without an id, newer versions go by the name as well
					req := kmsg.RequestForKey(a.key)
					about(reflect.ValueOf(req).Elem(), name, id, records)
					body, ok := d.ask(version, req)
					if !ok {
						return "the connection is closed"
					}
					return strings.ReplaceAll(string(body), name, "NAME")
				}
				for _, id := range []uuid.UUID{uuid.Nil(), guess} {
					if there, not := answer("secret", id), answer("absent", id); there != not {
						t.Errorf("%s v%d at %s tells whether something exists:\n%q\n%q", request.APIName(a.key), version, d, there, not)
					}
				}
			}
		}
	}
	after := f.nodes[1].Image()
	for what, same := range map[string]bool{
		"topics": after.Topics.Len() == before.Topics.Len(), "users": after.Users == before.Users, "ACLs": after.ACLs == before.ACLs,
		"quotas": after.Quotas == before.Quotas, "configs": fmt.Sprint(after.BrokerConfigs) == fmt.Sprint(before.BrokerConfigs),
	} {
		if !same {
			t.Errorf("a stranger has changed %s", what)
		}
	}
	if hw := (&fakePart{n: f.nodes[2], d: f.part("secret", 0)}).HighWatermark(); hw != 0 {
		t.Errorf("a stranger has written to the topic: it ends at %d", hw)
	}
}
