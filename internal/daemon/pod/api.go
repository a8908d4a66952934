// Package pod supports the Helm chart's containers. It makes two Kubernetes API calls and writes a node's
// startup files, because the image has no shell that could do so.
package pod

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

const (
	accountDir     = "/var/run/secrets/kubernetes.io/serviceaccount/"
	zoneLabel      = "topology.kubernetes.io/zone"
	requestTimeout = 30 * time.Second
	maxAnswerBytes = 4 << 20
)

// API is the API server of a Kubernetes cluster.
type API struct {
	url    string
	token  string
	client *http.Client
}

// InCluster returns the API server of the pod that this process runs in, with the pod's service account.
func InCluster() (*API, error) {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	if host == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST is not set: this command runs only in a pod")
	}
	token, err := os.ReadFile(accountDir + "token")
	if err != nil {
		return nil, err
	}
	authorities, err := os.ReadFile(accountDir + "ca.crt")
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authorities) {
		return nil, fmt.Errorf("%sca.crt has no certificate", accountDir)
	}
	return &API{
		url:    "https://" + net.JoinHostPort(host, os.Getenv("KUBERNETES_SERVICE_PORT")),
		token:  string(bytes.TrimSpace(token)),
		client: &http.Client{Timeout: requestTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

// Zone returns the zone of a machine, which Kubernetes calls a node. It is "" if the machine has none.
func (a *API) Zone(ctx context.Context, machine string) (string, error) {
	got, err := a.call(ctx, http.MethodGet, "/api/v1/nodes/"+machine, nil)
	return got.Metadata.Labels[zoneLabel], err
}

// Delete deletes a pod only if it has the given UID, so that a replacement with the same name is not affected. It
// returns nil if the pod is already gone.
func (a *API) Delete(ctx context.Context, namespace, name, uid string) error {
	options := fmt.Appendf(nil, `{"preconditions":{"uid":%q}}`, uid)
	got, err := a.call(ctx, http.MethodDelete, "/api/v1/namespaces/"+namespace+"/pods/"+name, options)
	if got.Code == http.StatusNotFound || got.Code == http.StatusConflict {
		return nil
	}
	return err
}

// answer is the body of an API response: the requested object, or a Status if the request was rejected.
type answer struct {
	Metadata struct{ Labels map[string]string }
	Code     int
	Message  string
}

func (a *API) call(ctx context.Context, method, path string, body []byte) (got answer, err error) {
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(body))
	if err != nil {
		return got, err
	}
	req.Header.Set("Authorization", "Bearer "+a.token)
	req.Header.Set("Content-Type", "application/json")
	res, err := a.client.Do(req)
	if err != nil {
		return got, err
	}
	defer res.Body.Close()
	err = json.NewDecoder(io.LimitReader(res.Body, maxAnswerBytes)).Decode(&got)
	if res.StatusCode >= http.StatusMultipleChoices {
		return got, fmt.Errorf("%s %s: %s: %s", method, path, res.Status, got.Message)
	}
	return got, err
}
