package cli

import "github.com/spf13/cobra"

// TopicCommands is the first help group. A command from another package joins it by setting its GroupID.
const TopicCommands = "Topic and Client Commands"

// addCommands registers the top-level commands, each in its help group.
func addCommands(root *cobra.Command) {
	addGroup(root, TopicCommands,
		completing(topicCommand()),
		completing(produceCommand()),
		completing(consumeCommand()),
		completing(groupCommand()),
		completing(clientCommand()),
		completing(txnCommand()),
		completing(schemaCommand()),
	)
	addGroup(root, "Cluster Commands",
		serverCommand(),
		completing(clusterCommand()),
		readyCommand(),
		completing(configCommand()),
		completing(reassignCommand()),
		applyCommand(),
		exportCommand(),
		debugCommand(),
	)
	addGroup(root, "Security Commands",
		certCommand(),
		completing(userCommand()),
		completing(aclCommand()),
		completing(quotaCommand()),
		policyCommand(),
		loginCommand(),
		logoutCommand(),
		whoamiCommand(),
		tokenCommand(),
	)
	addGroup(root, "Migration and Disaster Recovery Commands",
		completing(linkCommand()),
		completing(backupCommand()),
		recoverCommand(),
		logCommand(),
	)

	// The help lists these as additional commands, unless they are hidden.
	root.AddCommand(profileCommand(), versionCommand(), podCommand())
	root.AddCommand(missingCommands()...)
}

func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}
