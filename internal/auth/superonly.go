package auth

// SuperOnlyTag is the number of a tagged field by which Chronik's own tools learn that no ACL helps
// against a refusal. They put it, empty, into a resource of IncrementalAlterConfigs or into
// AlterUserSCRAMCredentials. Each refused result then has it with true or false, in JSON: whether
// only a super user may make the change.
const SuperOnlyTag = 0x63_6870
