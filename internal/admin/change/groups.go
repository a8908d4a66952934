package change

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
)

// block records that the cluster would refuse the whole change, unless err is nil.
func (p *Plan) block(err error) {
	if err != nil {
		p.refuse(err)
		p.execute = nil
	}
}

// commandOn returns the arguments of a command on some names. It returns nil if a name would be taken for a flag.
func commandOn(command string, names []string, flags ...string) []string {
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		return nil
	}
	return slices.Concat(strings.Fields(command), names, flags)
}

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
		names = append(names, strings.TrimSpace(m.Client+" "+strings.TrimPrefix(m.Host, "/")))
	}
	return client.Refusal(code, fmt.Sprintf("group %s is in use. Stop its %s first: %s",
		g.Group, counted(len(g.Members), "member"), strings.Join(names, ", ")))
}
