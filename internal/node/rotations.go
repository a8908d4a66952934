package node

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// rotationNotes names the users with two passwords, so that no rotation is forgotten.
func rotationNotes(users *auth.Users) []adminapi.Note {
	names := users.Rotating()
	if len(names) == 0 {
		return nil
	}

	text := fmt.Sprintf("the old password of the user %q is still valid", names[0])
	if len(names) > 1 {
		text = fmt.Sprintf("the old passwords of %d users, such as %q, are still valid", len(names), names[0])
	}
	advice := "chronik user rotations shows which clients still use an old password, and chronik user end-rotation ends it."
	return []adminapi.Note{{Severity: adminapi.SeverityNote, Text: text, Advice: advice}}
}
