package session

// TopicCommands is the first help group. A command from another package joins it by setting its GroupID.
const TopicCommands = "Topic and Client Commands"
