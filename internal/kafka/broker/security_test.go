package broker

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Without an authorizer, quotas, users and transactions the answers are those of Kafka without
// them. Consoles and MirrorMaker make all these requests when they start. The test makes them in
// every version, directly and in one-address mode.
func TestWhatIsNotThereIsAnsweredAsByKafkaWithoutSecurity(t *testing.T) {
	n := newFleet(t, 2).nodes[1]
	for _, listener := range []string{"PLAINTEXT", "one"} {
		c := n.dial(t, listener)
		for v := int16(1); v <= 3; v++ {
			describe := kmsg.NewPtrDescribeACLsRequest()
			describe.ResourceType, describe.ResourcePatternType, describe.Operation, describe.PermissionType = 1, 1, 1, 1
			if resp := ask[*kmsg.DescribeACLsResponse](c, v, describe); resp.ErrorCode != 54 || resp.ErrorMessage == nil || len(resp.Resources) != 0 {
				t.Errorf("DescribeAcls v%d: %+v", v, resp)
			}
			create := kmsg.NewPtrCreateACLsRequest()
			create.Creations = []kmsg.CreateACLsRequestCreation{
				{ResourceType: 2, ResourceName: "t", ResourcePatternType: 3, Principal: "User:a", Host: "*",
					Operation: 3, PermissionType: 3},
			}
			if resp := ask[*kmsg.CreateACLsResponse](c, v, create); len(resp.Results) != 1 || resp.Results[0].ErrorCode != 54 {
				t.Errorf("CreateAcls v%d: %+v", v, resp)
			}
			remove := kmsg.NewPtrDeleteACLsRequest()
			remove.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}
			if resp := ask[*kmsg.DeleteACLsResponse](c, v, remove); len(resp.Results) != 1 || resp.Results[0].ErrorCode != 54 {
				t.Errorf("DeleteAcls v%d: %+v", v, resp)
			}
		}
		for v := int16(0); v <= 1; v++ {
			if resp := ask[*kmsg.DescribeClientQuotasResponse](c, v,
				kmsg.NewPtrDescribeClientQuotasRequest()); resp.ErrorCode != 0 || resp.Entries == nil || len(resp.Entries) != 0 {
				t.Errorf("DescribeClientQuotas v%d: %+v", v, resp)
			}
		}
		scram := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
		if resp := ask[*kmsg.DescribeUserSCRAMCredentialsResponse](c, 0, scram); resp.ErrorCode != 0 || len(resp.Results) != 0 {
			t.Errorf("all users: %+v", resp)
		}
		scram.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: "b"}, {Name: "a"}, {Name: "b"}}
		if resp := ask[*kmsg.DescribeUserSCRAMCredentialsResponse](c, 0, scram); len(resp.Results) != 2 ||
			resp.Results[0].ErrorCode != 91 || resp.Results[1].ErrorCode != 92 {
			t.Errorf("some users: %+v", resp)
		}
		txns := kmsg.NewPtrDescribeTransactionsRequest()
		txns.TransactionalIDs = []string{"x", ""}
		if resp := ask[*kmsg.DescribeTransactionsResponse](c, 0, txns); len(resp.TransactionStates) != 2 ||
			resp.TransactionStates[0].ErrorCode != 105 || resp.TransactionStates[1].ErrorCode != 42 {
			t.Errorf("DescribeTransactions: %+v", resp)
		}
		for v := int16(0); v <= 2; v++ {
			list := kmsg.NewPtrListTransactionsRequest()
			list.StateFilters = []string{"Ongoing", "Odd"}
			if resp := ask[*kmsg.ListTransactionsResponse](c, v, list); resp.ErrorCode != 0 ||
				len(resp.TransactionStates) != 0 || !slices.Equal(resp.UnknownStateFilters, []string{"Odd"}) {
				t.Errorf("ListTransactions v%d: %+v", v, resp)
			}
		}
		list := kmsg.NewPtrListTransactionsRequest()
		list.TransactionalIDPattern = kmsg.StringPtr("[")
		if resp := ask[*kmsg.ListTransactionsResponse](c, 2, list); resp.ErrorCode != 128 {
			t.Errorf("a bad expression: %+v", resp)
		}
		// An element of type "unknown" closes the connection.
		c.send(3, kmsg.NewPtrDescribeACLsRequest())
		c.closed()
	}
}
