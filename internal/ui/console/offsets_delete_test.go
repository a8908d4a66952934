package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
)

const deleteOffsetsPath = "/group/delete-offsets"

func TestOffsetsOfOneTopicAreDeletedInEveryTypeOfGroup(t *testing.T) {
	s := serve(t, func(c *config.Node) {
		c.Kafka = map[string]string{"group.initial.rebalance.delay.ms": "0", "group.streams.initial.rebalance.delay.ms": "0"}
	})
	s.topic("old", 1)
	s.topic("kept", 1)
	for _, kind := range nodetest.GroupTypes {
		s.must(s.Seek(t.Context(), client.Seeker{Group: kind, Shared: kind == "share"}, []client.Seek{{Topic: "old"}, {Topic: "kept"}}))
		query := "topic=old&name=" + kind
		form := s.confirmation(deleteOffsetsPath, query, "typed", "old")
		leave := nodetest.JoinGroup(t, s.node.KafkaAddr(), kind, kind, "old")
		s.has(deleteOffsetsPath+"?"+query, "stop the members")
		s.post(deleteOffsetsPath, form, http.StatusConflict, "stop the members")
		leave()
		s.post(deleteOffsetsPath, form, http.StatusOK, "")
		if left, _, err := s.GroupOffsets(t.Context(), kind); err != nil || strings.Join(left.Partitions().Topics(), " ") != "kept" {
			t.Errorf("%s has %v, %v", kind, left, err)
		}
		s.post(deleteOffsetsPath, form, http.StatusNotFound, "no offsets")
	}
}

func TestOnlyTheOffsetsThatWereShownAreDeletedAndOnlyWithPermission(t *testing.T) {
	s := serve(t, enforced)
	s.topic("t", 1)
	s.commit("g", "t", 0)
	form := s.confirmation(deleteOffsetsPath, "name=g&topic=t")
	s.post(deleteOffsetsPath, form, http.StatusBadRequest, "to confirm it")
	form.Set("typed", "t")
	s.commit("g", "t", 1)
	s.post(deleteOffsetsPath, form, http.StatusConflict, "has changed")
	form = s.confirmation(deleteOffsetsPath, "name=g&topic=t", "typed", "t")
	s.logIn("ann")
	s.permit(auth.Allow, auth.Describe, auth.Topic, "t", "*")
	s.permit(auth.Allow, auth.Read, auth.Group, "g", "*")
	s.post(deleteOffsetsPath, form, http.StatusForbidden, "allow ann delete --group g")
	s.permit(auth.Allow, auth.Delete, auth.Group, "g", "*")
	s.post(deleteOffsetsPath, form, http.StatusForbidden, "allow ann read --topic t")
	s.permit(auth.Allow, auth.Read, auth.Topic, "t", "*")
	s.post(deleteOffsetsPath, form, http.StatusOK, "")
}
