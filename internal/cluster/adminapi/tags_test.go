package adminapi

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// pinned has the last letter of each tag. The compiler refuses two equal keys, so the tags are distinct.
var pinned = map[uint32]byte{
	ClientsTag:     '`',
	ContainmentTag: '0', RebalancesTag: '1', IdleTag: '2', NotesTag: '3', TimeLagsTag: '4', SkipTag: '5',

	DeletionsTag: 'D', SigningKeysTag: 'K', PoliciesTag: 'T',

	AllPartitionsTag: 'a', BucketTag: 'b', UndecidedTag: 'c', DamagedTag: 'd', SchemaFloorTag: 'f', HealthTag: 'h',
	DiagnosticsTag: 'g', CallerTag: 'i', JobsTag: 'j', LinksTag: 'k', ListenerGapsTag: 'l', PlacementTag: 'P',
	SuperOnlyTag: 'p', QueueLimitTag: 'q', TroublesTag: 't', UncleanTag: 'u', ClaimsTag: 'w', AbandonTag: 'x',
	DeadLetterTag: 'z', PasswordTag: 'v',
	RelayTag: 'y',

	PasswordChangeTag: 'V', ConnectionsTag: 'O',
	RevocationsTag: 'X',
	ErasureTag:     'E',

	// These are no admin protocol, but their numbers are taken.
	0x63_6872: 'r', // a topic's id in a request that a node forwards
	0x63_6873: 's', // counts in the stored records of share groups
	0x63_686e: 'n', // a share session in a request that a node forwards
	0x63_6857: 'W', // one of Chronik's own workers in a request that a node forwards
}

func TestTagsKeepTheirNumbers(t *testing.T) {
	for tag, letter := range pinned {
		if want := 'c'<<16 | 'h'<<8 | uint32(letter); tag != want {
			t.Errorf("the tag %#x has become %#x", want, tag)
		}
	}
}

func TestEveryTagIsDistinctAndDocumented(t *testing.T) {
	source, err := os.ReadFile("tags.go")
	if err != nil {
		t.Fatal(err)
	}
	if declared := regexp.MustCompile(`(?m)^\t\w+Tag .*=`).FindAll(source, -1); len(declared)+4 != len(pinned) {
		t.Errorf("tags.go has %d tags, and this test %d: add the new one to pinned", len(declared), len(pinned)-4)
	}
	page, err := os.ReadFile("../../../docs/internals/admin-protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	for tag := range pinned {
		if !strings.Contains(string(page), fmt.Sprintf("`%#x`", tag)) {
			t.Errorf("admin-protocol.md lacks the tag %#x", tag)
		}
	}
}

func TestEveryTagDeclaresItsAuditEntries(t *testing.T) {
	const reserved = "rsnW"
	declared := AuditDeclarations()
	for tag, letter := range pinned {
		if !strings.ContainsRune(reserved, rune(letter)) && !declared[tag].Valid() {
			t.Errorf("the tag %#x does not say what it logs: add it to AuditDeclarations", tag)
		}
	}
}
