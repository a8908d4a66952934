package change

import (
	"context"
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// describeGroup returns a group, or the zero value if it is unknown. The coordinator has the last word in any case.
func describeGroup(ctx context.Context, c *client.Cluster, name string) client.GroupDetail {
	ctx, cancel := measuring(ctx, c)
	defer cancel()

	found, _ := c.DescribeGroups(ctx, []string{name})
	if len(found) == 0 {
		return client.GroupDetail{}
	}
	return found[0]
}

// maxNamedMembers is how many members an error names.
const maxNamedMembers = 5

// errMembers returns the coordinator's refusal of a change while a group has members.
func errMembers(code error, g client.GroupDetail) error {
	var names []string
	for _, m := range g.Members[:min(len(g.Members), maxNamedMembers)] {
		names = append(names, describeMember(m))
	}
	return client.Refusal(code, fmt.Sprintf("group %s is in use. Stop its %s first: %s",
		g.Group, counted(len(g.Members), "member"), strings.Join(names, ", ")))
}

// describeMember returns a member's client id and host.
func describeMember(m client.Member) string {
	return strings.TrimSpace(m.Client + " " + strings.TrimPrefix(m.Host, "/"))
}
