package oidc

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/oauth2"
)

// ErrRejected matches the errors after which a retry is of no use, so that the person must log in again.
var ErrRejected = errors.New("the identity provider has not confirmed the login")

// IDToken returns the ID token of a token response. The response to a refresh need not have one (OpenID Connect Core
// 1.0, section 12.2), but then nothing proves the person's current groups. The error matches ErrRejected.
func IDToken(t *oauth2.Token) (string, error) {
	token, _ := t.Extra("id_token").(string)
	if token == "" {
		return "", fmt.Errorf("%w: its response has no ID token", ErrRejected)
	}
	return token, nil
}

// Redact returns an error of package oauth2 without the response's body and without the secrets that the request has
// carried, which some providers repeat. The result matches ErrRejected unless the failure may be temporary.
func Redact(err error, secrets ...string) error {
	response, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return err
	}
	status := response.Response.StatusCode
	if response.ErrorCode == "" || status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
		return fmt.Errorf("the identity provider responds with status %d", status)
	}
	description := response.ErrorDescription
	for _, secret := range secrets {
		if secret != "" {
			description = strings.ReplaceAll(description, secret, "(not shown)")
		}
	}
	return rejection(response.ErrorCode, description)
}

// rejection returns the error for a provider's error response (RFC 6749, sections 4.1.2.1 and 5.2).
func rejection(code, description string) error {
	if description != "" {
		code += ": " + description
	}
	return fmt.Errorf("%w: %.400q", ErrRejected, code)
}
