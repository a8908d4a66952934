package broker

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

var errNotOwnPassword = request.Coded(kerr.UnacceptableCredential, "The present password is wrong. During a rotation, "+
	"only the new password can be used for a change.")

// executePasswordCommand executes the command in the tags of a request, if there is one.
func (b *Broker) executePasswordCommand(ctx context.Context, rc *request.Context, from, to *kmsg.Tags, validateOnly bool) {
	if !adminapi.Has(from, adminapi.PasswordChangeTag) || rc.Who == nil {
		return
	}

	var result adminapi.PasswordResult
	if err := b.changePassword(ctx, rc, from, validateOnly); err != nil {
		result = adminapi.PasswordResult{Code: request.CodeOf(err), Error: *request.MessageOf(err), SuperOnly: errors.As(err, new(superOnly))}
	}
	adminapi.Put(to, adminapi.PasswordChangeTag, result)
}

func (b *Broker) changePassword(ctx context.Context, rc *request.Context, from *kmsg.Tags, validateOnly bool) error {
	cmd, err := adminapi.Get[adminapi.PasswordCommand](from, adminapi.PasswordChangeTag)
	if err != nil {
		return request.Coded(kerr.InvalidRequest, "The command is malformed.") // The error may quote a key.
	}
	if err := auth.CheckUserName(cmd.User); err != nil {
		return request.Coded(kerr.InvalidRequest, err.Error())
	}

	change := auth.PasswordChange{User: cmd.User, Action: cmd.Action, Until: cmd.Until, Credentials: map[auth.Mechanism]*auth.Credential{}}
	for _, c := range cmd.Credentials {
		credential := &auth.Credential{Salt: c.Salt, Iterations: c.Iterations, StoredKey: c.StoredKey, ServerKey: c.ServerKey}
		if err := credential.Valid(c.Mechanism); err != nil {
			return request.Coded(kerr.UnacceptableCredential, err.Error())
		}
		change.Credentials[c.Mechanism] = credential
	}

	change.ProvenKey, err = b.authorizePasswordCommand(ctx, rc, cmd)
	if err != nil {
		return err
	}

	log := b.changesOf(rc, "user", cmd.User)
	defer log.end()
	if !validateOnly {
		log.announce()
	}

	err = b.propagation.changeSecurity(ctx, func(ctx context.Context) []controller.SecurityResult {
		result := b.env.Controller.ChangePassword(ctx, change, validateOnly)
		if validateOnly {
			result.Index = 0 // There is nothing to wait for.
		}
		return []controller.SecurityResult{result}
	})[0].Err
	if validateOnly {
		return err
	}

	log.failure(err)
	if err == nil {
		log.passwordChange(cmd, b.env.Cluster.Image().Users.Mechanisms(cmd.User))
	}
	return err
}

// passwordChange logs an entry for each of the user's credentials, as AlterUserScramCredentials does.
func (l *changeLog) passwordChange(cmd adminapi.PasswordCommand, mechanisms []auth.Mechanism) {
	for _, m := range mechanisms {
		fields := []any{"user", cmd.User, "mechanism", m, "deleted", false, "action", string(cmd.Action)}
		if !cmd.Until.IsZero() {
			fields = append(fields, "until", cmd.Until.UTC().Format(time.RFC3339))
		}
		l.Info(audit.CredentialChanged, fields...)
	}
}

// authorizePasswordCommand admits an administrator, and a user who replaces its own password. That user must prove the
// present one, because its connection may rest on a stolen console session, or on a password that was changed since.
func (b *Broker) authorizePasswordCommand(ctx context.Context, rc *request.Context, cmd adminapi.PasswordCommand) (provenKey []byte, err error) {
	if cmd.ClientKey == nil {
		return nil, b.authorizer.mayChangeUsers(ctx, rc)(cmd.User)
	}

	if !isOwnUser(rc, cmd.User) || cmd.Action != auth.ReplacePassword {
		return nil, request.Coded(kerr.InvalidRequest, "The present password only lets a user who has logged in with it replace it.")
	}
	provenKey, ok := b.guard.CheckOwnPassword(ctx, rc.Who, cmd.ClientKey)
	if !ok {
		return nil, errNotOwnPassword
	}
	return provenKey, nil
}

// isOwnUser reports whether the client has authenticated with a password of a user.
func isOwnUser(rc *request.Context, user string) bool {
	return rc.Who != nil && rc.Who.HasAccount() && rc.Who.Principal == auth.User(user)
}
