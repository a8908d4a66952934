package cli

import (
	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/ui/recordcmd"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// addCommands registers the top-level commands, each in its help group.
func addCommands(root *cobra.Command) {
	addGroup(root, session.TopicCommands,
		session.AddCompletion(topicCommand()),
		session.AddCompletion(recordcmd.ProduceCommand()),
		session.AddCompletion(recordcmd.ConsumeCommand()),
		session.AddCompletion(groupCommand()),
		session.AddCompletion(clientCommand()),
		session.AddCompletion(txnCommand()),
		session.AddCompletion(recordcmd.SchemaCommand()),
	)
	addGroup(root, "Cluster Commands",
		serverCommand(),
		session.AddCompletion(clusterCommand()),
		readyCommand(),
		session.AddCompletion(configCommand()),
		session.AddCompletion(reassignCommand()),
		applyCommand(),
		exportCommand(),
		debugCommand(),
	)
	addGroup(root, "Security Commands",
		certCommand(),
		session.AddCompletion(userCommand()),
		session.AddCompletion(aclCommand()),
		session.AddCompletion(quotaCommand()),
		policyCommand(),
		loginCommand(),
		logoutCommand(),
		whoamiCommand(),
		tokenCommand(),
	)
	addGroup(root, "Migration and Disaster Recovery Commands",
		session.AddCompletion(linkCommand()),
		session.AddCompletion(backupCommand()),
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
