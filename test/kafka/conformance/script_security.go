package conformance

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// securityAPIs tests requests about features that neither side has: an authorizer, quotas,
// credentials of users, and transactions.
func securityAPIs() []api {
	return []api{
		{key: 29, min: 1, max: 3, cases: describeACLsCases()},
		{key: 30, min: 1, max: 3, cases: createACLsCases()},
		{key: 31, min: 1, max: 3, cases: deleteACLsCases()},
		{key: 48, min: 0, max: 1, cases: describeQuotasCases()},
		{key: 49, min: 0, max: 1, cases: alterQuotasCases()},
		{key: 17, min: 0, max: 1, cases: handshakeCases()},
		{key: 36, min: 0, max: 2, cases: authenticateCases()},
		{key: 38, min: 1, max: 3, cases: tokenCases(func(s *scene) {
			req := kmsg.NewPtrCreateDelegationTokenRequest()
			req.MaxLifetimeMillis = -1
			s.ask("its own", 1, req)
			req.OwnerPrincipalType, req.OwnerPrincipalName = ptr("User"), ptr("somebody")
			s.ask("somebody's", 1, req)
		})},
		{key: 39, min: 1, max: 2, cases: tokenCases(func(s *scene) {
			req := kmsg.NewPtrRenewDelegationTokenRequest()
			req.HMAC = []byte("x")
			s.ask("unknown", 1, req)
		})},
		{key: 40, min: 1, max: 2, cases: tokenCases(func(s *scene) {
			req := kmsg.NewPtrExpireDelegationTokenRequest()
			req.HMAC = []byte("x")
			s.ask("unknown", 1, req)
		})},
		{key: 41, min: 1, max: 3, cases: tokenCases(func(s *scene) { s.ask("all", 1, kmsg.NewPtrDescribeDelegationTokenRequest()) })},
		{key: 50, min: 0, max: 0, cases: describeUsersCases()},
		{key: 51, min: 0, max: 0, cases: alterUsersCases()},
		{key: 65, min: 0, max: 0, cases: slices.Concat(describeTransactionsCases(), knownTransactionCases(), endedTransactionCases())},
		{key: 66, min: 0, max: 2, cases: slices.Concat(listTransactionsCases(), listedTransactionCases(), durationCases())},
	}
}

// aclElements are combinations of resource type, pattern type, operation and permission, valid and
// invalid.
var aclElements = map[string][4]int8{
	"anything": {1, 1, 1, 1}, "a topic": {2, 3, 3, 3}, "the last of each": {6, 4, 12, 3}, "type 0": {0, 1, 1, 1}, "pattern 0": {1, 0, 1, 1},
	"operation 0": {1, 1, 0, 1}, "permission 0": {1, 1, 1, 0}, "type 99": {99, 1, 1, 1}, "pattern 9": {1, 9, 1, 1},
	"operation 99": {1, 1, 99, 1}, "permission -1": {1, 1, 1, -1},
}

func describeACLsCases() []testCase {
	return []testCase{{name: "filters", play: func(s *scene) {
		for name, e := range aclElements {
			req := kmsg.NewPtrDescribeACLsRequest()
			req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceType(e[0]), kmsg.ACLResourcePatternType(e[1])
			req.Operation, req.PermissionType = kmsg.ACLOperation(e[2]), kmsg.ACLPermissionType(e[3])
			s.ask(name, 1, req)
		}
	}}}
}

func createACLsCases() []testCase {
	return []testCase{{name: "new ones", play: func(s *scene) {
		s.ask("none", 1, kmsg.NewPtrCreateACLsRequest())
		for name, e := range aclElements {
			c := kmsg.NewCreateACLsRequestCreation()
			c.ResourceName, c.Principal, c.Host = "t", "User:a", "*"
			c.ResourceType, c.ResourcePatternType = kmsg.ACLResourceType(e[0]), kmsg.ACLResourcePatternType(e[1])
			c.Operation, c.PermissionType = kmsg.ACLOperation(e[2]), kmsg.ACLPermissionType(e[3])
			req := kmsg.NewPtrCreateACLsRequest()
			req.Creations = append(req.Creations, c, c)
			s.ask(name, 1, req)
		}
	}}}
}

func deleteACLsCases() []testCase {
	return []testCase{{name: "filters", play: func(s *scene) {
		s.ask("none", 1, kmsg.NewPtrDeleteACLsRequest())
		for name, e := range aclElements {
			f := kmsg.NewDeleteACLsRequestFilter()
			f.ResourceType, f.ResourcePatternType = kmsg.ACLResourceType(e[0]), kmsg.ACLResourcePatternType(e[1])
			f.Operation, f.PermissionType = kmsg.ACLOperation(e[2]), kmsg.ACLPermissionType(e[3])
			req := kmsg.NewPtrDeleteACLsRequest()
			req.Filters = append(req.Filters, f, f)
			s.ask(name, 1, req)
		}
	}}}
}

func describeQuotasCases() []testCase {
	component := func(entity string, match int8, value *string) kmsg.DescribeClientQuotasRequestComponent {
		c := kmsg.NewDescribeClientQuotasRequestComponent()
		c.EntityType, c.MatchType, c.Match = entity, kmsg.QuotasMatchType(match), value
		return c
	}
	return []testCase{{name: "filters", play: func(s *scene) {
		for name, cs := range map[string][]kmsg.DescribeClientQuotasRequestComponent{
			"all":                  nil,
			"a user":               {component("user", 0, ptr("x"))},
			"the default client":   {component("client-id", 1, nil)},
			"any address":          {component("ip", 2, nil)},
			"users and clients":    {component("user", 2, nil), component("client-id", 2, nil)},
			"users and addresses":  {component("user", 2, nil), component("ip", 2, nil)},
			"addresses and users":  {component("ip", 2, nil), component("user", 2, nil)},
			"users twice":          {component("user", 2, nil), component("user", 2, nil)},
			"an unknown entity":    {component("nonsense", 2, nil)},
			"an unknown one twice": {component("nonsense", 2, nil), component("nonsense", 2, nil)},
			"no entity":            {component("", 2, nil)},
			"match type 7":         {component("user", 7, nil)},
			"match type -1":        {component("user", -1, nil)},
			"an exact null":        {component("user", 0, nil)},
			"a default with name":  {component("user", 1, ptr("x"))},
			"any with name":        {component("user", 2, ptr("x"))},
			"an unknown exact":     {component("nonsense", 0, nil)},
		} {
			req := kmsg.NewPtrDescribeClientQuotasRequest()
			req.Components = cs
			s.ask(name, 1, req)
			req.Strict = true
			s.ask(name+", strictly", 2, req)
		}
	}}}
}

// alterQuotasCases sets quotas that hold for no client of the test, and removes them.
func alterQuotasCases() []testCase {
	type entity = []kmsg.AlterClientQuotasRequestEntryEntity
	type ops = []kmsg.AlterClientQuotasRequestEntryOp
	of := func(kind string, name *string) entity { return entity{{Type: kind, Name: name}} }
	set := func(key string, v float64) kmsg.AlterClientQuotasRequestEntryOp {
		return kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: v}
	}
	gone := func(key string) kmsg.AlterClientQuotasRequestEntryOp {
		return kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true}
	}
	ann, addr := ptr("ann"), ptr("192.0.2.1")
	return []testCase{{name: "quotas", play: func(s *scene) {
		ask := func(step string, who entity, what ...kmsg.AlterClientQuotasRequestEntryOp) {
			req := kmsg.NewPtrAlterClientQuotasRequest()
			req.Entries = []kmsg.AlterClientQuotasRequestEntry{{Entity: who, Ops: what}}
			s.ask(step, 1, req)
		}
		s.ask("none", 1, kmsg.NewPtrAlterClientQuotasRequest())
		ask("a rate", of("user", ann), set("producer_byte_rate", 1e6))
		ask("a percentage", of("user", ann), set("request_percentage", 12.5))
		ask("a client of a user", append(of("user", ann), of("client-id", nil)...), set("consumer_byte_rate", 1e6))
		ask("an address", of("ip", addr), set("connection_creation_rate", 7))
		for _, bad := range []struct {
			name string
			who  entity
			what ops
		}{
			{"no entity", nil, ops{set("producer_byte_rate", 1)}},
			{"an unknown entity", of("nonsense", ann), ops{set("producer_byte_rate", 1)}},
			{"an empty name", of("user", ptr("")), ops{set("producer_byte_rate", 1)}},
			{"a user at an address", append(of("user", ann), of("ip", addr)...), ops{set("producer_byte_rate", 1)}},
			{"no address", of("ip", ptr("no.such.host.invalid")), ops{set("connection_creation_rate", 1)}},
			{"an unknown quota", of("user", ann), ops{set("nonsense", 1)}},
			{"a quota of addresses for a user", of("user", ann), ops{set("connection_creation_rate", 1)}},
			{"a quota of users for an address", of("ip", addr), ops{set("producer_byte_rate", 1)}},
			{"half a byte", of("user", ann), ops{set("producer_byte_rate", 1.5)}},
			{"a quota twice", of("user", ann), ops{set("producer_byte_rate", 1), set("producer_byte_rate", 2)}},
			{"removing what is not there", of("user", ptr("nobody")), ops{gone("producer_byte_rate")}},
		} {
			ask(bad.name, bad.who, bad.what...)
		}
		ask("removing", of("user", ann), gone("producer_byte_rate"), gone("request_percentage"))
		ask("removing the client's", append(of("user", ann), of("client-id", nil)...), gone("consumer_byte_rate"))
		ask("removing the address's", of("ip", addr), gone("connection_creation_rate"))
	}}}
}

func describeUsersCases() []testCase {
	return []testCase{{name: "users", play: func(s *scene) {
		of := func(users ...string) *kmsg.DescribeUserSCRAMCredentialsRequest {
			req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
			for _, u := range users {
				req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: u})
			}
			return req
		}
		s.ask("all", 1, of())
		none := of()
		none.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{}
		s.ask("none named", 1, none)
		s.ask("nobody", 1, of("x"))
		s.ask("an empty name", 1, of(""))
		s.ask("one twice", 2, of("b", "a", "b"))
	}}}
}

// handshakeCases tests SaslHandshake on a listener without SASL.
func handshakeCases() []testCase {
	return []testCase{{name: "without SASL", play: func(s *scene) {
		req := kmsg.NewPtrSASLHandshakeRequest()
		req.Mechanism = "PLAIN"
		s.ask("a mechanism", 1, req)
	}}}
}

// authenticateCases tests SaslAuthenticate on a listener without SASL.
func authenticateCases() []testCase {
	return []testCase{{name: "without SASL", play: func(s *scene) {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SASLAuthBytes = []byte("token")
		s.ask("a token", 1, req)
	}}}
}

func alterUsersCases() []testCase {
	user := func(name string, mechanism int8, iterations int32) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
		return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"),
			SaltedPassword: make([]byte, 32*min(mechanism, 2)),
		}
	}
	gone := func(name string, mechanism int8) kmsg.AlterUserSCRAMCredentialsRequestDeletion {
		return kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: name, Mechanism: mechanism}
	}
	return []testCase{{name: "users", play: func(s *scene) {
		ask := func(step string, deletions []kmsg.AlterUserSCRAMCredentialsRequestDeletion, upsertions ...kmsg.AlterUserSCRAMCredentialsRequestUpsertion) {
			req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
			req.Deletions, req.Upsertions = deletions, upsertions
			s.ask(step, 1, req)
		}
		ask("none", nil)
		ask("new", nil, user("a", 1, 4096))
		ask("the other mechanism", nil, user("a", 2, 8192))
		ask("two at a time", nil, user("b", 1, 4096), user("b", 2, 4096))
		ask("an empty name", nil, user("", 1, 4096))
		ask("mechanism 7", nil, user("a", 7, 4096))
		ask("too few iterations", nil, user("a", 1, 4095))
		ask("too many iterations", nil, user("a", 1, 16385))
		ask("deleting nobody", []kmsg.AlterUserSCRAMCredentialsRequestDeletion{gone("nobody", 1)})
		ask("deleting by mechanism 7", []kmsg.AlterUserSCRAMCredentialsRequestDeletion{gone("a", 7)})
		ask("deleting and setting", []kmsg.AlterUserSCRAMCredentialsRequestDeletion{gone("a", 1)}, user("a", 1, 4096))
		ask("deleting", []kmsg.AlterUserSCRAMCredentialsRequestDeletion{gone("a", 1)})
		ask("deleting the rest", []kmsg.AlterUserSCRAMCredentialsRequestDeletion{gone("a", 2)})
	}}}
}

func describeTransactionsCases() []testCase {
	return []testCase{{name: "ids", play: func(s *scene) {
		s.ask("none", 1, kmsg.NewPtrDescribeTransactionsRequest())
		req := kmsg.NewPtrDescribeTransactionsRequest()
		req.TransactionalIDs = []string{""}
		s.ask("an empty one", 1, req)
	}}}
}

func listTransactionsCases() []testCase {
	return []testCase{{name: "filters", play: func(s *scene) {
		s.ask("all", 1, kmsg.NewPtrListTransactionsRequest())
		req := kmsg.NewPtrListTransactionsRequest()
		req.StateFilters = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "PrepareEpochFence", "Dead"}
		s.ask("every state", 1, req)
		req.StateFilters = []string{"ongoing"}
		s.ask("a state in lower case", 1, req)
		req.StateFilters = []string{"odd", "PrepareEpochFence", "odd"} // which no transaction of another case is in
		s.ask("an unknown state twice", 1, req)
		if s.v < 2 {
			return
		}
		for name, pattern := range map[string]string{"an expression": "a.*", "a bad expression": "[", "an empty expression": ""} {
			req := kmsg.NewPtrListTransactionsRequest()
			req.TransactionalIDPattern = &pattern
			s.ask(name, 1, req)
			req.StateFilters = []string{"odd"}
			s.ask(name+" and an unknown state", 1, req)
		}
	}}}
}

// tokenCases are cases of delegation tokens, which both clusters refuse on an open listener.
func tokenCases(play func(s *scene)) []testCase {
	return []testCase{{name: "open listener", play: play}}
}
