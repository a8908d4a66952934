package registry

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestTheTopicIsTakenOverAndGivenBack(t *testing.T) {
	s, ctx := start(t, 1), t.Context()
	const spaced = "syntax = \"proto3\";\n\nmessage M {\n\n  int32 a = 1;\n}\n"
	s.copyIn(stored("sorted", 7, `{"fields": [{"default": 0, "name": "f1", "type": "int"}], "name": "R", "type": "record"}`),
		stored("p", 8, spaced, asProtobuf), stored("a", 9, `"int"`, needs("b")), stored("b", 10, `"int"`, needs("a")),
		&kgo.Record{Topic: topic, Key: []byte("no JSON"), Value: []byte("x")})
	s.want("POST /subjects/sorted/versions", posted(record(1, "int")), `"version":1,"id":7,`)
	s.want("POST /subjects/p", posted(`syntax="proto3"; message M {int32 a=1;}`, asProtobuf), `"id":8,`)
	s.want("GET /schemas/ids/8/schema", "", spaced)
	s.refused("POST /subjects/c/versions", posted(`"int"`, needs("a")), 42201, "circle")
	s.want("POST /compatibility/subjects/a/versions?verbose=true", posted(`"long"`), "stored version 1", "circle")

	_, err := s.Admin.AlterTopicConfigsState(ctx, nil, topic) // names no config, and keeps the mark
	s.must(err)
	_, deletion := s.Admin.DeleteTopic(ctx, topic)
	grown, err := s.Admin.CreatePartitions(ctx, 1, topic)
	trimmed, other := s.Admin.DeleteRecords(ctx, kadm.Offsets{topic: {0: {Topic: topic, At: 1}}})
	s.must(cmp.Or(err, other))
	for what, err := range map[string]error{
		"write": s.Client.ProduceSync(ctx, stored("x", 1, `"int"`)).FirstErr(), "delete": deletion, "grow": grown.Error(), "trim": trimmed.Error(),
		"policy": s.configure("cleanup.policy", "compact,delete"), "no policy": s.configure("cleanup.policy", ""),
	} {
		if !errors.Is(err, kerr.PolicyViolation) && !errors.Is(err, kerr.InvalidTopicException) {
			t.Errorf("%s: %v", what, err)
		}
	}

	lend := func(r *kgo.Record) {
		s.must(s.configure(config.RegistryMark, "false"))
		s.refused("GET /schemas/ids/8/schema", "", 50001, "another registry")
		s.must(s.Client.ProduceSync(ctx, r).FirstErr())
		s.must(s.configure(config.RegistryMark, "true"))
	}
	lend(stored("x", 11, `"null"`))
	s.want("POST /subjects/y/versions", posted(`"long"`), `"id":12,`)
	copied := stored("z", 13, `"bytes"`)
	copied.Key = append([]byte(`{"seq":900,"node":0,`), copied.Key[1:]...)
	lend(copied)
	s.refused("GET /subjects", "", 50001, "Redpanda")
}

func TestAFullRegistryCanBeEmptied(t *testing.T) {
	long.Test(t)
	s := start(t, 1)
	large := posted(`{"type":"int","x":"` + strings.Repeat("x", 1<<20-1000) + `"}`)
	for i := range 64 {
		s.want(fmt.Sprintf("POST /subjects/%d/versions", i), large, "200 ")
	}
	s.refused("POST /subjects/s/versions", large, 42205, "64 MiB")
	s.refused("GET /schemas", "", 42205, "subjectPrefix")
	s.want("DELETE /subjects/0", "", "[1]")
	s.want("DELETE /subjects/0?permanent=true", "", "[1]")
	s.want("POST /subjects/s/versions", large, "200 ")
}

// A tool that copies topics exactly once writes in transactions.
func TestIDsOfATopicCopiedInATransactionAreKept(t *testing.T) {
	s := start(t, 1)
	s.foreign()
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.nodes[0].KafkaAddr()), kgo.TransactionalID("copy"), kgo.MetadataMinAge(10*time.Millisecond))
	s.must(err)
	defer cl.Close()
	s.must(cl.BeginTransaction())
	s.must(cl.ProduceSync(t.Context(), stored("aborted", 9, `"long"`)).FirstErr())
	s.must(cl.EndTransaction(t.Context(), kgo.TryAbort))
	s.must(cl.BeginTransaction())
	s.must(cl.ProduceSync(t.Context(), stored("old", 1, `"int"`)).FirstErr())
	s.must(s.Client.ProduceSync(t.Context(), stored("plain", 2, `"null"`)).FirstErr())
	s.must(s.configure(config.RegistryMark, "true"))
	s.refused("GET /subjects", "", 50001, "open transaction")
	s.must(cl.EndTransaction(t.Context(), kgo.TryCommit))
	for end := time.Now().Add(time.Minute); strings.Contains(s.ask("GET /subjects", ""), "open transaction") && time.Now().Before(end); {
		time.Sleep(time.Millisecond) // the marker follows the answer
	}
	s.want("GET /subjects", "", `["old","plain"]`)
	s.want("POST /subjects/new/versions", posted(`"string"`), `"id":3,`)
}

func TestReplacingConfigsLeavesTheTopicToAnotherRegistry(t *testing.T) {
	s := start(t, 1)
	s.foreign(stored("a", 1, `"int"`))
	s.must(s.configure(config.RegistryMark, "false"))
	_, err := s.Admin.AlterTopicConfigsState(t.Context(), nil, topic)
	s.must(err)
	s.refused("GET /subjects", "", 50001, "another registry")
}

func TestTheIDsOfUnreadableAndRemovedSchemasStayTaken(t *testing.T) {
	s := start(t, 1)
	s.copyIn(stored("a", 5, `"int"`, `"references":7`))
	const both = `{"type":"string"}`
	s.want("POST /subjects/b/versions", posted(both, asJSON), `"id":6,`)
	s.want("DELETE /subjects/b", "", "200 ")
	s.want("DELETE /subjects/b?permanent=true", "", "200 ")
	s.want("PUT /mode", `{"mode":"IMPORT"}`, "200 ")
	s.refused("POST /subjects/b/versions", posted(both, `"id":6`), 42205, "another schema")
	s.want("POST /subjects/b/versions", posted(both, asJSON, `"id":6`), "200 ")
}
