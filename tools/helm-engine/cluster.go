package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/kubeenv"
)

// How old the known APIs of the cluster may be when an action begins.
const discoveryAge = time.Minute

// As the helm program calls itself.
var userAgent = "Helm/" + strings.TrimPrefix(common.DefaultCapabilities.HelmVersion.Version, "v")

// Cluster is what all actions share: connections, and the APIs that the server has.
type cluster struct {
	host      string
	transport http.RoundTripper

	mutex     sync.Mutex
	discovery discovery.CachedDiscoveryInterface
	read      time.Time
	known     *common.Capabilities
	// Expected is the operator's digest of the APIs, with which it has planned.
	expected string
}

func connect(kubeconfig string) (*cluster, error) {
	rules := &clientcmd.ClientConfigLoadingRules{ExplicitPath: kubeconfig}
	config, err := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, nil).ClientConfig()
	if err != nil {
		return nil, err
	}
	config.UserAgent = userAgent
	transport, err := rest.TransportFor(config)
	if err != nil {
		return nil, err
	}
	connected := &cluster{host: config.Host, transport: sameServer{transport}}
	// The APIs are read as the operator itself, and nothing else is.
	own := connected.config()
	own.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return onlyDiscovery{next} }
	client, err := discovery.NewDiscoveryClientForConfig(own)
	if err != nil {
		return nil, err
	}
	connected.discovery = memory.NewMemCacheClient(client)
	return connected, nil
}

// SameServer refuses redirects. They could lead to any server that the operator can reach.
type sameServer struct{ next http.RoundTripper }

func (s sameServer) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := s.next.RoundTrip(request)
	if err == nil && response.StatusCode/100 == 3 && response.Header.Get("Location") != "" {
		response.Body.Close()
		return nil, errors.New("the API server redirects to another address, which is not followed")
	}
	return response, err
}

// Config has no limit of requests per second: the API server has its own.
func (c *cluster) config() *rest.Config {
	return &rest.Config{Host: c.host, Transport: c.transport, UserAgent: userAgent, QPS: -1}
}

// Capabilities are what charts see as .Capabilities. They are read again when they are older than discoveryAge.
func (c *cluster) capabilities() (*common.Capabilities, error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.known != nil && time.Since(c.read) < discoveryAge {
		return c.known, nil
	}
	began := time.Now()
	c.discovery.Invalidate()
	server, err := c.discovery.ServerVersion()
	if err != nil {
		return nil, fmt.Errorf("kubernetes cluster unreachable: %w", err)
	}
	versions, err := action.GetVersionSet(c.discovery)
	// An aggregated API that does not answer is left out, as Helm does.
	if err != nil && !discovery.IsGroupDiscoveryFailedError(err) {
		return nil, fmt.Errorf("could not get apiVersions from Kubernetes: %w", err)
	}
	c.read = began
	c.known = &common.Capabilities{
		APIVersions: versions,
		KubeVersion: common.KubeVersion{Version: server.GitVersion, Major: server.Major, Minor: server.Minor},
		HelmVersion: common.DefaultCapabilities.HelmVersion,
	}
	return c.known, nil
}

// Expect makes the next action read the APIs again if the operator has seen them change.
func (c *cluster) expect(digest string) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if digest != "" && digest != c.expected {
		c.expected, c.known = digest, nil
	}
}

func (c *cluster) readAgain() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.known = nil
	c.discovery.Invalidate()
}

// Session is the access of one action to the cluster, as the virtual user of its namespace.
type session struct {
	cluster   *cluster
	ctx       context.Context
	readAgain atomic.Bool
	seen      string
	// Approve returns an error unless these objects may be applied.
	approve      func(objects []map[string]any) error
	namespace    string
	user         string
	capabilities *common.Capabilities
	mapper       meta.ResettableRESTMapper
	closed       atomic.Bool
}

func (s *session) open(namespace, user string) error {
	if namespace == "" || user == "" {
		return errors.New("a command needs --namespace and --kube-as-user")
	}
	capabilities, err := s.cluster.capabilities()
	if err != nil {
		return err
	}
	s.namespace, s.user, s.capabilities = namespace, user, capabilities
	s.mapper = restmapper.NewDeferredDiscoveryRESTMapper(freshDiscovery{s.cluster.discovery, s})
	return nil
}

func (s *session) close() { s.closed.Store(true) }

// ToRESTConfig implements action.RESTClientGetter.
func (s *session) ToRESTConfig() (*rest.Config, error) {
	config := s.cluster.config()
	config.Impersonate = rest.ImpersonationConfig{UserName: s.user}
	config.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
		return gate{s, &kubeenv.RetryingRoundTripper{Wrapped: next}}
	}
	return config, nil
}

// ToDiscoveryClient implements action.RESTClientGetter.
func (s *session) ToDiscoveryClient() (discovery.CachedDiscoveryInterface, error) {
	return freshDiscovery{s.cluster.discovery, s}, nil
}

// ToRESTMapper implements action.RESTClientGetter.
func (s *session) ToRESTMapper() (meta.RESTMapper, error) { return s.mapper, nil }

// ToRawKubeConfigLoader is needed for the namespace only.
func (s *session) ToRawKubeConfigLoader() clientcmd.ClientConfig {
	overrides := &clientcmd.ConfigOverrides{Context: api.Context{Namespace: s.namespace}}
	return clientcmd.NewDefaultClientConfig(*api.NewConfig(), overrides)
}

// FreshDiscovery reads the APIs again when an action finds no such kind, once for each action.
type freshDiscovery struct {
	discovery.CachedDiscoveryInterface
	session *session
}

func (d freshDiscovery) Fresh() bool { return d.session.readAgain.Load() }

func (d freshDiscovery) Invalidate() {
	d.session.readAgain.Store(true)
	d.session.cluster.readAgain()
}

func (d freshDiscovery) ServerVersion() (*version.Info, error) {
	known := d.session.capabilities.KubeVersion
	return &version.Info{GitVersion: known.Version, Major: known.Major, Minor: known.Minor}, nil
}

// Gate lets nothing through after an action has ended. After a cancellation, Helm may only record the result.
type gate struct {
	session *session
	next    http.RoundTripper
}

func (g gate) RoundTrip(request *http.Request) (*http.Response, error) {
	if g.session.closed.Load() {
		return nil, errors.New("the action has ended")
	}
	if request.Method == http.MethodPut && strings.Contains(request.URL.Path, "/secrets/sh.helm.release.v1.") {
		return g.next.RoundTrip(request)
	}
	if err := g.session.ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(request.Context())
	forget := context.AfterFunc(g.session.ctx, cancel)
	end := func() {
		forget()
		cancel()
	}
	response, err := g.next.RoundTrip(request.WithContext(ctx))
	if err != nil {
		end()
		return nil, err
	}
	response.Body = body{response.Body, end}
	return response, nil
}

type body struct {
	io.ReadCloser
	end func()
}

func (b body) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}

type onlyDiscovery struct{ next http.RoundTripper }

func (o onlyDiscovery) RoundTrip(request *http.Request) (*http.Response, error) {
	path := request.URL.Path
	if request.Method != http.MethodGet || strings.Contains(path, "/namespaces") {
		return nil, errors.New("this needs a user to impersonate")
	}
	for _, allowed := range []string{"/version", "/api", "/apis", "/openapi"} {
		if rest, found := strings.CutPrefix(path, allowed); found && strings.Count(rest, "/") <= 4 {
			return o.next.RoundTrip(request)
		}
	}
	return nil, errors.New("this needs a user to impersonate")
}
