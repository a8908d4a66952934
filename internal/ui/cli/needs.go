package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// need is an operation that a command needs on the resources that its arguments or flags name.
type need struct {
	op    auth.Operation
	kind  auth.ResourceType
	names source
}

// source returns names from a command line. An empty name stands for resources that the command line does not name, or
// that only some uses of the command need.
type source func(*cobra.Command) []string

func onTopic(op auth.Operation, names source) need { return need{op, auth.Topic, names} }
func onGroup(op auth.Operation, names source) need { return need{op, auth.Group, names} }

func onTransaction(op auth.Operation, names source) need {
	return need{op, auth.TransactionalID, names}
}

func onCluster(op auth.Operation) need {
	return need{op, auth.Cluster, func(*cobra.Command) []string { return []string{auth.ClusterName} }}
}

func unnamed(*cobra.Command) []string { return []string{""} }

// arguments is the source of a command whose arguments are names. With --match they are patterns.
func arguments(cmd *cobra.Command) []string {
	if match, _ := cmd.Flags().GetBool("match"); match { // Most commands have no such flag.
		return unnamed(cmd)
	}
	return cmd.Flags().Args()
}

// flagged returns the source for a flag that has a name or a list of names.
func flagged(name string) source {
	return func(cmd *cobra.Command) []string {
		f := cmd.Flag(name)
		if !f.Changed {
			return nil
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			return list.GetSlice()
		}
		return []string{f.Value.String()}
	}
}

// configGroup is the source for the argument group:NAME of chronik config.
func configGroup(cmd *cobra.Command) []string {
	if name, ok := strings.CutPrefix(cmd.Flags().Arg(0), "group:"); ok {
		return []string{name}
	}
	return nil
}

// configCluster is the source for every other argument of chronik config.
func configCluster(cmd *cobra.Command) []string {
	if configGroup(cmd) != nil {
		return nil
	}
	return []string{auth.ClusterName}
}

// commandNeeds has the permissions of the commands, which explain their authorization errors. A command without an entry has that of
// its parent. Permissions on resources that only the work itself finds are added there, with client.Needing.
var commandNeeds = map[string][]need{
	"topic list":     {},
	"topic create":   {onTopic(auth.Create, arguments)},
	"topic describe": {onTopic(auth.Describe, arguments), onTopic(auth.DescribeConfigs, arguments)},
	"topic alter":    {onTopic(auth.AlterConfigs, arguments)},
	"topic grow":     {onTopic(auth.Alter, arguments)},
	"topic trim":     {onTopic(auth.Delete, arguments)},
	"topic erase":    {onTopic(auth.Delete, arguments), onTopic(auth.Read, arguments), onTopic(auth.Write, arguments)},
	"topic delete":   {onTopic(auth.Delete, arguments)},
	"topic restore":  {onCluster(auth.Alter)},

	"policy": {onCluster(auth.Alter)},

	"cert":         {},
	"cert revoked": {onCluster(auth.Describe)},

	"produce": {onTopic(auth.Write, arguments)},
	"consume": {onTopic(auth.Read, arguments), onGroup(auth.Read, flagged("group")), onGroup(auth.Read, flagged("share"))},

	"group":         {onGroup(auth.Describe, arguments), onTopic(auth.Describe, unnamed)},
	"group seek":    {onGroup(auth.Read, arguments), onGroup(auth.Describe, flagged("to-group")), onTopic(auth.Read, flagged("topic")), onTopic(auth.Read, unnamed)},
	"group skip":    {onGroup(auth.Read, arguments), onTopic(auth.Read, flagged("topic")), onTopic(auth.Write, flagged("dead-letter-topic"))},
	"group requeue": {onGroup(auth.Describe, arguments), onGroup(auth.DescribeConfigs, arguments), onTopic(auth.Describe, unnamed)},
	"group delete":  {onGroup(auth.Delete, arguments), onTopic(auth.Describe, unnamed)},

	"group delete-offsets": {onGroup(auth.Delete, arguments), onTopic(auth.Read, flagged("topic"))},

	"txn":              {onTransaction(auth.Describe, arguments)},
	"txn abort":        {onTransaction(auth.Write, arguments), onTopic(auth.Read, flagged("topic"))},
	"txn find-hanging": {onTopic(auth.Read, flagged("topic")), onTopic(auth.Read, unnamed)},

	"config show":  {onGroup(auth.DescribeConfigs, configGroup), {auth.DescribeConfigs, auth.Cluster, configCluster}},
	"config alter": {onGroup(auth.AlterConfigs, configGroup), {auth.AlterConfigs, auth.Cluster, configCluster}},

	"cluster":              {onCluster(auth.Describe), onTopic(auth.Describe, unnamed)},
	"cluster audit":        {onCluster(auth.Describe), onCluster(auth.DescribeConfigs)},
	"cluster drain":        {onCluster(auth.Describe), onCluster(auth.AlterConfigs)},
	"cluster balance":      {onCluster(auth.Describe), {auth.AlterConfigs, auth.Cluster, unnamed}},
	"cluster elect":        {onCluster(auth.Alter), onTopic(auth.Describe, arguments)},
	"cluster remove":       {onCluster(auth.Alter)},
	"cluster abandon-disk": {onCluster(auth.Alter)},
	"reassign":             {onCluster(auth.Alter), onTopic(auth.Describe, unnamed)},
	"reassign plan":        {onCluster(auth.Describe), onTopic(auth.Describe, arguments)},
	"reassign status":      {onCluster(auth.Describe)},
	"export":               {onCluster(auth.Describe), onCluster(auth.DescribeConfigs)},
	"user":                 {onCluster(auth.Alter)},
	"user list":            {onCluster(auth.Describe)},
	"user passwd":          {},
	"user rotations":       {onCluster(auth.Describe)},
	"client disconnect":    {onCluster(auth.Alter)},
	"acl":                  {onCluster(auth.Alter)},
	"acl list":             {onCluster(auth.Describe)},
	"acl mode":             {}, // Only super users may change it.
	"quota list":           {onCluster(auth.DescribeConfigs)},
	"quota set":            {onCluster(auth.AlterConfigs)},
	"backup":               {onCluster(auth.Alter)},
	"backup list":          {onCluster(auth.Describe)},
	"link":                 {onCluster(auth.Alter)},
	"link status":          {onCluster(auth.Describe)},
}

// needsOf returns the permissions that a parsed command line needs.
func needsOf(cmd *cobra.Command) (all []client.Need) {
	words := strings.Fields(cmd.CommandPath())[1:]
	for i := range slices.Backward(words) {
		needs, found := commandNeeds[strings.Join(words[:i+1], " ")]
		if !found {
			continue
		}

		for _, n := range needs {
			for _, name := range n.names(cmd) {
				all = append(all, client.Need{Operation: n.op, Type: n.kind, Name: name})
			}
		}
		break
	}
	return all
}
