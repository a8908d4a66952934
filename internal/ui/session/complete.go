package session

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// completeWait is how long a shell waits for the names of topics and groups.
const completeWait = 2 * time.Second

// AddCompletion lets shells complete the arguments of a command and its subcommands to the names that
// the cluster has.
func AddCompletion(cmd *cobra.Command) *cobra.Command {
	for _, c := range cmd.Commands() {
		AddCompletion(c)
	}
	switch use := cmd.Use; {
	case strings.Contains(use, "create"): // takes a new name
	case strings.Contains(use, "TOPIC"):
		cmd.ValidArgsFunction = completion(TopicNames, strings.Contains(use, "TOPIC..."))
	case strings.Contains(use, "GROUP"):
		cmd.ValidArgsFunction = completion(GroupNames, strings.Contains(use, "GROUP..."))
	}
	return cmd
}

// TopicNames lists the topics other than internal ones.
func TopicNames(ctx context.Context, admin *kadm.Client) ([]string, error) {
	topics, err := admin.ListTopics(ctx)
	return topics.Names(), err
}

// GroupNames lists the groups.
func GroupNames(ctx context.Context, admin *kadm.Client) ([]string, error) {
	groups, err := admin.ListGroups(ctx)
	return groups.Groups(), err
}

// completion returns a shell completion function for one argument or, if many is set, for several. It suggests nothing
// if the cluster does not respond.
func completion(names func(context.Context, *kadm.Client) ([]string, error), many bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		none := cobra.ShellCompDirectiveNoFileComp
		flag := func(name string) string {
			value, _ := cmd.Flags().GetString(name)
			return value
		}
		o := &Options{Profile: flag("profile"), User: flag("user")}
		o.TLS, _ = cmd.Flags().GetBool("tls")
		if o.useProfile(cmd) != nil {
			return nil, none
		}
		o.User = flag("user")
		o.PasswordFile = flag("password-file")
		o.tokenFile = flag("token-file")
		o.Brokers = flag("brokers")
		o.CertsDir = flag("certs-dir")
		if o.chooseCredentials(cmd) != nil {
			return nil, none
		}
		if o.Token != nil { // The process must not end in the middle of a refresh.
			if _, err := o.Token(context.Background()); err != nil {
				return nil, none
			}
		}
		mechanisms, err := o.mechanisms()
		opts := []kgo.Opt{kgo.SASL(mechanisms...)}
		if err != nil || !many && len(args) > 0 {
			return nil, none
		}
		opts = append(opts, kgo.SeedBrokers(strings.Split(flag("brokers"), ",")...), kgo.DialTimeout(completeWait), kgo.RetryTimeout(completeWait))
		if o.Encrypted() {
			secure, err := o.TLSConfig()
			if err != nil {
				return nil, none
			}
			opts = append(opts, kgo.DialTLSConfig(secure))
		}
		cl, err := kgo.NewClient(opts...)
		if err != nil {
			return nil, none
		}
		defer cl.Close()
		ctx, cancel := context.WithTimeout(context.Background(), completeWait)
		defer cancel()
		all, err := names(ctx, kadm.NewClient(cl))
		if err != nil && len(all) == 0 {
			return nil, none
		}
		return slices.DeleteFunc(all, func(n string) bool { return !strings.HasPrefix(n, prefix) || slices.Contains(args, n) }), none
	}
}
