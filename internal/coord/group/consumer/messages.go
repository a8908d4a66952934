package consumer

import "fmt"

// This file has the messages of errors that heartbeats return. They are Kafka's, because clients put them into their
// exceptions, where applications and scripts match them.

// messageError is an error with a message of its own.
type messageError struct {
	kind    error
	message string
}

func (e *messageError) Error() string { return e.message }
func (e *messageError) Unwrap() error { return e.kind }

// Errorf returns an error that matches kind, and whose message consists of the formatted text alone.
func Errorf(kind error, format string, args ...any) error {
	return &messageError{kind, fmt.Sprintf(format, args...)}
}

// Invalid returns an ErrInvalidRequest with a message.
func Invalid(format string, args ...any) error { return Errorf(ErrInvalidRequest, format, args...) }

// EmptyField returns the ErrInvalidRequest for a field that lacks a value. field is its name in Kafka's protocol.
func EmptyField(field string) error { return Invalid("%s can't be empty.", field) }

// UnknownMember returns an ErrUnknownMember for a member id.
func UnknownMember(group, member string) error {
	return Errorf(ErrUnknownMember, "Member %s is not a member of group %s.", member, group)
}

// UnknownInstance returns an ErrUnknownMember for an instance id.
func UnknownInstance(instance string) error {
	return Errorf(ErrUnknownMember, "Instance id %s is unknown.", instance)
}

// UnreleasedInstance returns the ErrUnreleasedInstance for a member that joins with the instance id of holder.
func UnreleasedInstance(member, instance, holder string) error {
	return Errorf(ErrUnreleasedInstance,
		"Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
		member, instance, holder)
}

// FencedInstance returns the ErrFencedInstance for a member whose instance id has passed to holder.
func FencedInstance(member, instance, holder string) error {
	return Errorf(ErrFencedInstance, "Static member %s with instance id %s was fenced by member %s.", member, instance, holder)
}

// FencedEpoch returns the ErrFencedMemberEpoch for a member that has sent another epoch than the known one. groupType
// is consumer, share or streams.
func FencedEpoch(groupType string, sent, known int32) error {
	relation := "smaller"
	if sent > known {
		relation = "greater"
	}
	return Errorf(ErrFencedMemberEpoch, "The %s group member has a %s member epoch (%d) than the one known by the "+
		"group coordinator (%d). The member must abandon all its partitions and rejoin.", groupType, relation, sent, known)
}

// GroupFull returns the ErrGroupFull for a group that has the most members allowed. groupType is as for FencedEpoch.
func GroupFull(groupType string, most int) error {
	return Errorf(ErrGroupFull, "The %s group has reached its maximum capacity of %d members. See group.%[1]s.max.size.",
		groupType, most)
}
