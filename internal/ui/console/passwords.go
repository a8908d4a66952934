package console

import (
	"cmp"
	"errors"
	"fmt"
	"html/template"
	"net/http"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// The forms that set a password have no confirmation page, which would have to keep the password.

// minPassword is the length that the forms ask for.
const minPassword = 8

// newPassword returns the field with a new password.
func (r *request) newPassword() (string, error) {
	password := r.PostFormValue("password")
	switch {
	case !r.visitor.Secure:
		return "", errors.New("this page is not encrypted, so it does not accept passwords: use chronik user create")
	case len(password) < minPassword:
		return "", fmt.Errorf("a password needs at least %d characters here", minPassword)
	}
	return password, nil
}

var userForm = form[change.SetPassword]{
	parse: func(r *request) (change.SetPassword, error) {
		password, weak := r.newPassword()
		s, err := change.ParseSetPassword(r.trimmed("user"), password)
		s.OnlyNew = r.PostFormValue("replace") == ""
		return s, cmp.Or(weak, err)
	},
	back: toAccess[change.SetPassword],
}

func createUser(r *request) (string, error) {
	next, err := userForm.submit(r)
	if errors.Is(err, change.ErrUserExists) {
		err = failure{http.StatusConflict, fmt.Errorf("%w: tick the box to replace its password", err)}
	}
	return next, err
}

// ownPasswordForm ends the user's session, so the next page asks for the new password.
var ownPasswordForm = form[change.SetPassword]{
	parse: func(r *request) (change.SetPassword, error) {
		password, err := r.newPassword()
		switch {
		case err != nil:
			return change.SetPassword{}, err
		case r.user == "":
			return change.SetPassword{}, errors.New("you have not logged in with a password")
		case password != r.PostFormValue("repeated"):
			return change.SetPassword{}, errors.New("the two new passwords differ")
		}

		s, err := change.ParseSetPassword(printable.Name(r.user), password)
		return s.Proving(r.PostFormValue("present")), err
	},
	back: func(change.SetPassword) template.URL { return "/account" },
}

var rotateForm = form[change.RotatePassword]{
	parse: func(r *request) (change.RotatePassword, error) {
		password, weak := r.newPassword()
		rotate, err := change.ParseRotatePassword(r.trimmed("user"), password, r.trimmed("until"))
		if err == nil {
			_, err = r.Deadline(rotate.Until)
		}
		return rotate, cmp.Or(weak, err)
	},
	back: toAccess[change.RotatePassword],
}

var endRotationForm = form[change.EndRotation]{
	title: "End the old password", nav: "Access", button: "End the old password",
	parse: func(r *request) (change.EndRotation, error) {
		_, invalid := r.Deadline(r.trimmed("at"))
		end, err := change.ParseEndRotation(r.FormValue("user"), r.trimmed("at"))
		return end, cmp.Or(invalid, err)
	},
	back: toAccess[change.EndRotation],
	name: func(e change.EndRotation) string { return printable.Name(e.User) },
}

var disconnectForm = form[change.Disconnect]{
	title: "Disconnect clients", nav: "Clients", button: "Disconnect them",
	parse: func(r *request) (change.Disconnect, error) {
		return change.ParseDisconnect(r.trimmed("user"), r.trimmed("client-id"), r.trimmed("address"))
	},
	back: func(change.Disconnect) template.URL { return "/clients" },
}
