package harness

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
)

// User returns a user with a SCRAM-SHA-512 password, for CreateUsers.
func User(name, password string) kadm.UpsertSCRAM {
	return kadm.UpsertSCRAM{User: name, Password: password, Mechanism: kadm.ScramSha512, Iterations: 4096}
}

// CreateUsers creates users with one request, and fails if any of them is rejected.
func CreateUsers(ctx context.Context, admin *kadm.Client, users ...kadm.UpsertSCRAM) error {
	results, err := admin.AlterUserSCRAMs(ctx, nil, users)
	if err != nil {
		return err
	}
	return results.Error()
}
