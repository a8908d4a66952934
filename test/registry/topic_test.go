package registry

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/long"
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
	s.refused("POST /subjects/a/versions", posted(`"long"`), 42201, "stored version 1", "circle")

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
		s.must(s.configure(config.RegistryMark, ""))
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
