package client

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// PasswordMatch says whether a password is a user's.
type PasswordMatch int

// The results of ComparePassword.
const (
	// PasswordUnknown is the result with Kafka, or if the client may not change the password.
	PasswordUnknown PasswordMatch = iota
	PasswordSame
	PasswordDiffers
)

// ComparePassword asks whether all of a user's SCRAM credentials match a password. It does not send the password.
func (s *Cluster) ComparePassword(ctx context.Context, user, password string) (PasswordMatch, error) {
	stored, err := s.askPassword(ctx, user, adminapi.PasswordQuery{})
	if err != nil || len(stored) == 0 {
		return PasswordUnknown, err
	}
	query := adminapi.PasswordQuery{StoredKeys: map[int8][]byte{}}
	for _, c := range stored {
		credential, _, err := auth.DeriveCredential(auth.Mechanism(c.Mechanism), password, c.Salt, c.Iterations)
		if err != nil {
			return PasswordUnknown, err
		}
		query.StoredKeys[c.Mechanism] = credential.StoredKey
	}
	if stored, err = s.askPassword(ctx, user, query); err != nil || len(stored) == 0 {
		return PasswordUnknown, err
	}
	for _, c := range stored {
		if !c.Matches {
			return PasswordDiffers, nil
		}
	}
	return PasswordSame, nil
}

func (s *Cluster) askPassword(ctx context.Context, user string, query adminapi.PasswordQuery) ([]adminapi.PasswordStatus, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user}}
	adminapi.Put(&req.UnknownTags, adminapi.PasswordTag, query)
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	stored, err := adminapi.Get[[]adminapi.PasswordStatus](&resp.UnknownTags, adminapi.PasswordTag)
	if errors.Is(err, adminapi.ErrAbsent) {
		return nil, ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	return stored, err
}
