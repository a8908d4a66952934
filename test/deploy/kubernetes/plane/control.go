//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

const (
	apiPort = "6443"
	apiURL  = "https://" + gateway + ":" + apiPort
	// The API server makes these two files in the plane's directory.
	certificateFile = "certs/apiserver.crt"
	keyFile         = "certs/apiserver.key"
)

const kubeconfig = `apiVersion: v1
kind: Config
current-context: plane
clusters: [{name: plane, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: plane, user: {token: %q}}]
contexts: [{name: plane, context: {cluster: plane, user: plane}}]
`

// The command lines of the control plane. The machines send no heartbeats, so nothing may use heartbeats to
// check their health. Without the translation of WebSockets, the kubelet needs no SPDY for kubectl exec.
const (
	etcd = `etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://127.0.0.1:2379
		--advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380`
	apiServer = `kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --token-auth-file tokens.csv
		--authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/16 --service-account-key-file accounts.key
		--service-account-signing-key-file accounts.key --disable-admission-plugins TaintNodesByCondition
		--feature-gates TranslateStreamCloseWebsocketRequests=false --enable-priority-and-fairness=false
		--service-account-issuer ` + apiURL + ` --advertise-address ` + gateway + ` --secure-port ` + apiPort
	controllerManager = `kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0
		--controllers *,-nodelifecycle --root-ca-file ` + certificateFile
	scheduler = `kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0`
)

// startControlPlane returns when pods can be created.
func startControlPlane(ctx context.Context, dir string) (*apiClient, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	token := rand.Text()
	if err := errors.Join(
		writeFile(dir+"/accounts.key", pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})),
		writeFile(dir+"/tokens.csv", []byte(token+",admin,admin,system:masters\n")),
		writeFile(dir+"/kubeconfig", fmt.Appendf(nil, kubeconfig, apiURL, certificateFile, token)),
		startComponents(dir, etcd, apiServer),
	); err != nil {
		return nil, err
	}
	var api *apiClient
	if err := startupPoller.Retry(ctx, func() (err error) {
		if api, err = newAPIClient(filepath.Join(dir, certificateFile), token); err != nil {
			return err
		}
		return api.get("/readyz", nil)
	}); err != nil {
		return nil, err
	}
	if err := startComponents(dir, controllerManager, scheduler); err != nil {
		return nil, err
	}
	return api, startupPoller.Retry(ctx, func() error { return api.get("/api/v1/namespaces/default/serviceaccounts/default", nil) })
}

// startComponents starts programs, and ends the plane if one of them ends.
func startComponents(dir string, lines ...string) error {
	for _, line := range lines {
		words := strings.Fields(line)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir = dir
		cmd.Env = []string{"GOGC=300"}
		file := filepath.Join(dir, "logs", words[0])
		if err := startLogged(cmd, file); err != nil {
			return err
		}
		go func() { log.Fatalf("%s has ended (%v): see %s", words[0], cmd.Wait(), file) }()
	}
	return nil
}

// startupPoller waits for the control plane to start.
var startupPoller = poll.Every(time.Second).For(5 * time.Minute)
