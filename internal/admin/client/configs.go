package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

const OwnersHelp = "WHAT is broker:ID for one broker, brokers for the configs of all brokers, or group:NAME for a group."

// Owner identifies a broker or a group that has configs. Table defines those configs. A broker with an empty name
// stands for all brokers.
type Owner struct {
	Kind  kmsg.ConfigResourceType
	Name  string
	Table *config.Table
}

func parseOwner(text string) (Owner, error) {
	kind, name, named := strings.Cut(text, ":")
	switch {
	case text == "brokers":
		return Owner{kmsg.ConfigResourceTypeBroker, "", config.Brokers}, nil
	case kind == "broker" && named:
		if id, err := strconv.ParseInt(name, 10, 32); err != nil || id < 0 {
			return Owner{}, fmt.Errorf("%q is not a broker's id: give the number of the node, for example broker:1, or brokers for all", name)
		}
		return Owner{kmsg.ConfigResourceTypeBroker, name, config.Brokers}, nil
	case kind == "group" && name != "":
		return Owner{kmsg.ConfigResourceTypeGroupConfig, name, config.Groups}, nil
	case kind == "topic":
		return Owner{}, errors.New("for topics, use chronik topic describe --all-configs and chronik topic alter")
	}
	return Owner{}, fmt.Errorf("%q has no configs here. %s", text, OwnersHelp)
}

// Owner parses "broker:ID", "brokers" or "group:NAME", and checks that a named broker exists and is up.
func (s *Cluster) Owner(ctx context.Context, text string) (Owner, error) {
	of, err := parseOwner(text)
	if err != nil || of.Kind != kmsg.ConfigResourceTypeBroker || of.Name == "" {
		return of, err
	}
	brokers, err := s.Admin.ListBrokers(ctx)
	if err == nil && !slices.Contains(brokerNames(brokers), of.Name) {
		err = fmt.Errorf("there is no broker %s, or it is down: the brokers are %s", of.Name, strings.Join(brokerNames(brokers), ", "))
	}
	return of, err
}

// OwnedConfig is a config that a broker or a group has.
type OwnedConfig struct {
	Config
	ReadOnly bool `json:"read_only"` // it changes with a restart only
}

// Configs returns the configs with the given names. Without names it returns the configs that are set or, if all is
// true, every config.
func (s *Cluster) Configs(ctx context.Context, of Owner, names []string, all bool) ([]OwnedConfig, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType, r.ResourceName = of.Kind, of.Name
	if len(names) > 0 {
		r.ConfigNames = names
	}
	req.Resources = append(req.Resources, r)
	rows := []OwnedConfig{}
	for _, shard := range s.Client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			return nil, fmt.Errorf("%s: %w", of, shard.Err)
		}
		for _, r := range shard.Resp.(*kmsg.DescribeConfigsResponse).Resources {
			if err := ResponseError(r.ErrorCode, r.ErrorMessage); err != nil {
				return nil, fmt.Errorf("%s: %w", of, err)
			}
			for _, c := range r.Configs {
				if all || len(names) > 0 || c.Source != kmsg.ConfigSourceDefaultConfig {
					rows = append(rows, OwnedConfig{Config{c.Name, c.Value, c.Source.String()}, c.ReadOnly})
				}
			}
		}
	}
	if all && len(names) == 0 && of.Kind == kmsg.ConfigResourceTypeBroker && of.Name != "" {
		unlisted, err := s.unlistedConfigs(ctx, of, rows)
		if err != nil {
			return nil, err
		}
		rows = append(rows, unlisted...)
	}
	for _, name := range names {
		if slices.ContainsFunc(rows, func(r OwnedConfig) bool { return r.Name == name }) {
			continue
		}
		if _, known := of.Table.Lookup(name); !known {
			return nil, fmt.Errorf("there is no config %q: chronik config show %s --all lists them", name, of)
		}
		s.Note(name + " is not set") // there is no cluster-wide value
	}
	sortBy(rows, func(r OwnedConfig) string { return r.Name })
	return rows, nil
}

// unlistedConfigs asks a broker for the configs that it describes only on request, unless they are among listed.
func (s *Cluster) unlistedConfigs(ctx context.Context, of Owner, listed []OwnedConfig) ([]OwnedConfig, error) {
	names := of.Table.Names(func(d *config.Def) bool {
		return d.OnRequest && !slices.ContainsFunc(listed, func(c OwnedConfig) bool { return c.Name == d.Name })
	})
	if len(names) == 0 {
		return nil, nil
	}
	return s.Configs(ctx, of, names, false)
}

// String returns the name of the owner in the form that parseOwner reads.
func (of Owner) String() string {
	switch {
	case of.Kind == kmsg.ConfigResourceTypeGroupConfig:
		return "group:" + of.Name
	case of.Name == "":
		return "brokers"
	}
	return "broker:" + of.Name
}

func brokerNames(brokers kadm.BrokerDetails) (names []string) {
	for _, id := range brokers.NodeIDs() {
		names = append(names, strconv.Itoa(int(id)))
	}
	return names
}

// Alter changes the configs of topics or brokers. The broker with an empty name stands for all of
// them.
func (s *Cluster) Alter(ctx context.Context, kind kmsg.ConfigResourceType, names []string, ops ...kadm.AlterConfig) error {
	failures := s.AlterEach(ctx, kind, names, false, ops...)

	var errs []error
	for _, name := range names {
		if failures[name] != nil {
			errs = append(errs, fmt.Errorf("configs of %s %s: %w", strings.ToLower(kind.String()), OrDash(name), failures[name]))
		}
	}
	return errors.Join(errs...)
}

// AlterEach is like Alter, and returns the failures by name. With dry it only asks whether the change would be accepted.
func (s *Cluster) AlterEach(
	ctx context.Context, kind kmsg.ConfigResourceType, names []string, dry bool, ops ...kadm.AlterConfig,
) map[string]error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dry
	for _, name := range names {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kind, name
		r.UnknownTags.Set(adminapi.SuperOnlyTag, nil)
		for _, op := range ops {
			c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			c.Name, c.Op, c.Value = op.Name, kmsg.IncrementalAlterConfigOp(op.Op), op.Value
			r.Configs = append(r.Configs, c)
		}
		req.Resources = append(req.Resources, r)
	}

	failures := map[string]error{}
	for _, name := range names {
		failures[name] = errors.New("the broker's response lacks it")
	}
	for _, shard := range s.Client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			for _, r := range shard.Req.(*kmsg.IncrementalAlterConfigsRequest).Resources {
				failures[r.ResourceName] = shard.Err
			}
			continue
		}
		for _, r := range shard.Resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			failures[r.ResourceName] = changeError(r.ErrorCode, r.ErrorMessage, &r.UnknownTags)
		}
	}
	return failures
}

// ConfigureOrCheck is like Configure for several configs. If dry is set, it only asks whether they would be accepted.
func (s *Cluster) ConfigureOrCheck(ctx context.Context, broker string, dry bool, edits ...kadm.AlterConfig) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker}
	for _, edit := range edits {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: edit.Name, Op: kmsg.IncrementalAlterConfigOp(edit.Op), Value: edit.Value,
		})
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dry
	req.Resources = append(req.Resources, resource)

	if len(s.Client.DiscoveredBrokers()) == 0 { // this is the client's first request
		if _, err := s.Admin.BrokerMetadata(ctx); err != nil {
			return err
		}
	}
	// Any node accepts the request. By default the client would send it to the broker being configured, which may be
	// down.
	for _, b := range s.Client.DiscoveredBrokers() {
		resp, err := req.RequestWith(ctx, b)
		if err != nil {
			continue
		}
		for _, r := range resp.Resources {
			if err := ResponseError(r.ErrorCode, r.ErrorMessage); err != nil {
				return err
			}
		}
		return nil
	}
	return errors.New("no node accepted the request")
}
