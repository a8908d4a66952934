package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/config"
)

// serializers reports whether a program uses the schema registry.
func (p *program) serializers() bool { return p.Registry }

// testSerializers runs programs with the schema registry: over TLS, and as users that may use only
// the topics and subjects with their own names. ACLs stay enforced, so this is the last run.
func (c *cluster) testSerializers(ctx context.Context, o options, programs []*program) ([]row, error) {
	programs = slices.DeleteFunc(slices.Clone(programs), func(p *program) bool { return !p.serializers() })
	if len(programs) == 0 || c.peer {
		return nil, nil
	}
	if err := c.addUsers(ctx, programs); err != nil {
		return nil, fmt.Errorf("creating users: %w", err)
	}
	if err := c.setMode(ctx, config.AuthorizerTrial); err != nil {
		return nil, fmt.Errorf("turning ACLs on: %w", err)
	}
	for _, p := range programs {
		p.overTLS = true
		acls := kadm.NewACLs().Allow("User:"+p.name).Topics(p.name,
			"_schemas/"+p.name).Groups(p.name).ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpAll)
		created, err := c.adm.CreateACLs(ctx, acls)
		for _, r := range created {
			err = cmp.Or(err, r.Err)
		}
		if err != nil {
			return nil, fmt.Errorf("creating ACLs: %w", err)
		}
	}
	if err := c.setMode(ctx, config.AuthorizerEnforce); err != nil {
		return nil, fmt.Errorf("enforcing ACLs: %w", err)
	}
	rows, err := c.testPrograms(ctx, o, o.jobs, programs)
	for i := range rows {
		rows[i].login = "all, with ACLs"
	}
	return rows, err
}

// setMode returns when all nodes have a mode for ACLs. The runner itself is a super user.
func (c *cluster) setMode(ctx context.Context, mode string) error {
	ctx, cancel := context.WithTimeout(ctx, killWait)
	defer cancel()
	set, err := c.adm.AlterBrokerConfigs(ctx, []kadm.AlterConfig{
		{Name: config.SuperUsers, Value: new("User:ANONYMOUS")}, {Name: config.AuthorizerMode, Value: &mode},
	})
	if err != nil {
		return err
	}
	isMode := func(c kadm.Config) bool {
		return c.Key == config.AuthorizerMode && c.MaybeValue() == mode
	}
	for _, n := range c.nodes.Nodes {
		for ; set[0].Err == nil && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			if has, _ := c.adm.DescribeBrokerConfigs(ctx, int32(n.ID)); len(has) == 1 && slices.ContainsFunc(has[0].Configs, isMode) {
				break
			}
		}
	}
	return cmp.Or(set[0].Err, ctx.Err())
}

func (c *cluster) registryURLs() string {
	var urls []string
	for _, n := range c.nodes.Nodes {
		urls = append(urls, "https://"+n.Registry)
	}
	return strings.Join(urls, ",")
}
