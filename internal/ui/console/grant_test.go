package console

import (
	"context"
	"html"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

const grantPath = "/access/grant"

func TestGrantedRolesAreEnoughForClients(t *testing.T) {
	s := serve(t, enforced, func(c *config.Node) { c.Kafka["group.initial.rebalance.delay.ms"] = "0" })
	s.topic("t-1", 1)
	s.post(grantPath, s.confirmation(grantPath, "role=producer&who=ann&topic=t-*&transactional-id=x"), http.StatusOK, "")
	s.post(grantPath, s.confirmation(grantPath, "role=consumer&who=bob&topic=t-1&group=g"), http.StatusOK, "")
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	if all, err := s.ACLs(ctx, ""); len(all) != 4 {
		t.Errorf("%v, %v", all, err)
	}
	var pool clientPool
	pool.start(s.node)
	defer pool.close()
	connect := func(user string, opts ...kgo.Opt) *kgo.Client {
		s.must(s.SetPassword(ctx, user, "secret-"+user))
		cl, err := pool.client(auth.Connection{User: user}, opts...)
		s.must(err)
		return cl
	}
	producer := connect("ann", kgo.TransactionalID("x"))
	defer producer.Close()
	s.must(producer.BeginTransaction())
	s.must(producer.ProduceSync(ctx, &kgo.Record{Topic: "t-1"}).FirstErr())
	s.must(producer.EndTransaction(ctx, kgo.TryCommit))
	consumer := connect("bob", kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t-1"))
	defer consumer.Close()
	s.must(consumer.PollFetches(ctx).Err())
	s.must(consumer.CommitUncommittedOffsets(ctx))
	if err := consumer.ProduceSync(ctx, &kgo.Record{Topic: "t-1"}).FirstErr(); !refused(err) {
		t.Errorf("the consumer produces: %v", err)
	}
}

func TestAGrantIsPreviewedAndNeedsAnAdministrator(t *testing.T) {
	s := serve(t, enforced)
	const query = "role=consumer&who=ann&topic=t&group=g"
	s.refusesPreview(grantPath+"?role=consumer&who=ann&topic=t", http.StatusBadRequest, "consumer's group")
	outdated := s.confirmation(grantPath, query)
	s.permit(auth.Deny, auth.Read, auth.Topic, "t", "*")
	s.post(grantPath, outdated, http.StatusConflict, "has changed")
	s.has(grantPath+"?"+query, "stays denied", "chronik acl allow ann read --topic t --group g")
	form := s.confirmation(grantPath, query)
	s.logIn("ann")
	s.permit(auth.Allow, auth.Describe, auth.Cluster, auth.ClusterName, "*")
	s.permit(auth.Allow, auth.DescribeConfigs, auth.Cluster, auth.ClusterName, "*")
	s.refusesPreview(grantPath+"?"+query, http.StatusForbidden, "allow ann alter")
	s.post(grantPath, form, http.StatusForbidden, "allow ann alter")
}

func (s *site) refusesPreview(path string, want int, text string) {
	s.t.Helper()
	if status, body := s.ask("GET", path, nil); status != want || !strings.Contains(html.UnescapeString(body), text) {
		s.t.Errorf("%s: %d instead of %d with %q\n%s", path, status, want, text, body)
	}
}

func TestAGrantWarnsOfAnUnknownTopic(t *testing.T) {
	s := serve(t, enforced)
	s.topic("orders", 1)
	for topic, want := range map[string]bool{"ordrs": true, "a,b": true, "orders": false, "ord*": false, "*": false} {
		if strings.Contains(s.page(grantPath+"?role=producer&who=ann&topic="+topic), "here is no topic") != want {
			t.Errorf("%s: want a warning: %v", topic, want)
		}
	}
	s.post(grantPath, s.confirmation(grantPath, "role=producer&who=ann&topic=later"), http.StatusOK, "later")
}

func TestFormsKeepAGroupAsTyped(t *testing.T) {
	s := serve(t, enforced)
	for path, query := range map[string]string{grantPath: "role=producer&topic=t&who=Group:pay", "/access/add": "op=Read&kind=Topic&name=t&who=Group:pay"} {
		s.has(path+"?"+query, "groups are not enabled", "chronik acl allow ")
		s.refusesPreview(path+"?"+strings.Replace(query, "pay", "*", 1), http.StatusBadRequest, "matches nobody")
		s.post(path, s.confirmation(path, query), http.StatusOK, ">Group:pay")
	}
	if strings.Contains(s.page("/access"), "User:Group") {
		t.Error("a group has become a user")
	}
}
