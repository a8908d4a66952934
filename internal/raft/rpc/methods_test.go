package rpc

import (
	"os"
	"regexp"
	"testing"
)

// pinned has the number by which released nodes know each method. The compiler refuses two equal
// keys, so the methods are distinct.
var pinned = map[uint16]uint16{
	MethodController:        0x0301,
	MethodReport:            0x0302,
	MethodTime:              0x0303,
	MethodMembers:           0x0304,
	MethodWithout:           0x0340,
	MethodCertificates:      0x0350,
	MethodProduce:           0x0b00,
	MethodRequest:           0x0b01,
	MethodRequestAs:         0x0b02,
	MethodLeaderEnds:        0x0b0b,
	MethodReadable:          0x0b03,
	MethodRequestFor:        0x0b04,
	MethodJoin:              0x0b05,
	MethodEnd:               0x0b06,
	MethodConsole:           0x0b07,
	MethodShares:            0x0b08,
	MethodRequestGroups:     0x0b09,
	MethodConsoleGroups:     0x0b0a,
	MethodRegistry:          0x0c00,
	MethodRecovery:          0x0d00,
	MethodSurvivingMetadata: 0x0d01,
	MethodNextRecords:       0x0e50,
	MethodHistory:           0x0e40,
	MethodDiagnostics:       0x0e41,
	MethodRefreshLogin:      0x0e42,
	MethodErase:             0x1150,
	MethodTier:              0x1200,
	MethodBackup:            0x1201,
	MethodMoment:            0x1202,
	MethodLink:              0x1300,
	MethodAnnounce:          0x1400,
}

func TestMethodsKeepTheirNumbers(t *testing.T) {
	for method, want := range pinned {
		if method != want {
			t.Errorf("the method %#x has become %#x", want, method)
		}
	}
}

func TestEveryMethodIsPinned(t *testing.T) {
	source, err := os.ReadFile("methods.go")
	if err != nil {
		t.Fatal(err)
	}
	if declared := regexp.MustCompile(`(?m)^\tMethod\w+ .*=`).FindAll(source, -1); len(declared) != len(pinned) {
		t.Errorf("methods.go has %d methods, and this test %d: add the new one to pinned", len(declared), len(pinned))
	}
}
