package client

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

// AuthorizerMode returns the authorization mode that a node's configs select: off, trial or enforce.
func AuthorizerMode(configs map[string]string) string {
	switch {
	case configs[config.AuthorizerMode] != "":
		return configs[config.AuthorizerMode]
	case configs[config.AuthorizerClass] != "":
		return config.AuthorizerEnforce
	}
	return config.AuthorizerOff
}

// AnySecurityConfigs returns the SecurityConfigs of one of the nodes.
func (s *Cluster) AnySecurityConfigs(ctx context.Context) (map[string]string, error) {
	brokers, err := s.Admin.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	if len(brokers) == 0 {
		return nil, kerr.BrokerNotAvailable
	}
	return s.SecurityConfigs(ctx, brokers[0].NodeID)
}

// SecurityConfigs returns a node's authentication and authorization configs. The super users are those of
// the cluster and those that the node was started with.
func (s *Cluster) SecurityConfigs(ctx context.Context, node int32) (map[string]string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(node),
		ConfigNames: []string{config.NodePorts, config.AuthorizerMode, config.AuthorizerClass, config.SuperUsers, config.AllowWithoutACL,
			config.AuthorizerGroups, config.OIDCClients, config.OIDCGroupsClaim, config.OIDCWithoutACLs, config.OAuthUserClaim,
			config.OAuthAudience, config.OIDCServiceIssuers,
			config.AuthorizerGroupsClaim, config.AuthorizerPreviousClaims, config.KerberosService, config.KerberosRules}}}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for _, r := range resp.Resources {
		if err := ResponseError(r.ErrorCode, r.ErrorMessage); err != nil {
			return nil, err
		}
		for _, c := range r.Configs {
			if c.Value != nil {
				values[c.Name] = *c.Value
			}
			for _, layer := range c.ConfigSynonyms {
				if c.Name == config.SuperUsers && layer.Value != nil {
					values[c.Name] += ";" + *layer.Value
				}
			}
		}
	}
	return values, nil
}
