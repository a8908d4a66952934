package reconcile

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func TestOnlyWhatANodeSaysAboutItselfMakesItRegisterAgain(t *testing.T) {
	self := metadata.Node{ID: 1, Rack: "a"}
	registered := &metadata.Node{ID: 1, Rack: "a", MetadataReplica: 7, Voter: true, Version: 8}
	if !isRegisteredAs(registered, self) {
		t.Error("the fields that the controller fills in count as a difference")
	}

	self.Rack = "b"
	if isRegisteredAs(registered, self) {
		t.Error("another rack is no difference")
	}
}
