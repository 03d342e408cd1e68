package main

import (
	"bytes"
	"io"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/cli-runtime/pkg/resource"
	"k8s.io/client-go/kubernetes"

	"helm.sh/helm/v4/pkg/kube"
)

// KubeClient is Helm's client with fewer requests, and with a way out where Helm's gets stuck. Whatever it does not do
// itself, Helm does.
type kubeClient struct {
	*kube.Client
	clients kubernetes.Interface
	session *session
	history *history
	// Rendering is set until Helm has read the manifest that it rendered, which is the first one that an upgrade reads.
	rendering bool
	lastBuilt built
	// Unawaited has patterns of the form KIND/NAME for objects that need not become ready.
	unawaited           []string
	ignoreUnknownFields bool
	data                protection
	repair              repair
	// Generated has the hooks that the API server has named in this action, by their manifest.
	generated map[string]kube.ResourceList
	// Adopted is the Job or the pod that an interrupted action has created for the next hook.
	adopted *unstructured.Unstructured
	// Started has the hooks that this action has created, and failedHooks those of them that have failed.
	started, failedHooks kube.ResourceList
	// Restarted names the hooks of an earlier action that this one had to stop before it could run them.
	restarted []string
	// GoesForward is set for an installation and an upgrade.
	goesForward bool
}

// IsReachable needs no request: the next one shows it.
func (c *kubeClient) IsReachable() error { return nil }

// GetPodList finds nothing: it is used only for the logs of hooks, which nobody reads here.
func (c *kubeClient) GetPodList(string, metav1.ListOptions) (*corev1.PodList, error) {
	return &corev1.PodList{}, nil
}

// OutputContainerLogsForPodList writes nothing.
func (c *kubeClient) OutputContainerLogsForPodList(*corev1.PodList, string, func(_, _, _ string) io.Writer) error {
	return nil
}

// GetWaiter implements kube.Interface.
func (c *kubeClient) GetWaiter(strategy kube.WaitStrategy) (kube.Waiter, error) {
	return c.GetWaiterWithOptions(strategy)
}

// GetWaiterWithOptions implements kube.InterfaceWaitOptions.
func (c *kubeClient) GetWaiterWithOptions(strategy kube.WaitStrategy, options ...kube.WaitOption) (kube.Waiter, error) {
	helms, err := c.Client.GetWaiterWithOptions(strategy, options...)
	if err != nil {
		return nil, err
	}
	return &waiter{Waiter: helms, client: c}, nil
}

// Build reads a manifest. Only one from Helm's storage may name API versions that are no longer served.
func (c *kubeClient) Build(reader io.Reader, validate bool) (kube.ResourceList, error) {
	text, err := io.ReadAll(reader)
	if err != nil {
		return nil, err
	}
	if c.rendering {
		served, err := c.history.gone.fromManifest(string(text))
		if err != nil {
			return nil, err
		}
		text = []byte(served)
	}
	objects, err := c.Client.Build(bytes.NewReader(text), validate)
	c.lastBuilt = built{string(text), objects}
	rendered := c.rendering
	c.rendering = false
	if err == nil || rendered {
		return objects, err
	}
	recorded, toApply := c.history.origin(string(text))
	if !recorded {
		return objects, err
	}
	return c.buildRecorded(string(text), toApply)
}

// Create applies the objects of a first revision, of a hook, or of a chart's folder crds.
func (c *kubeClient) Create(objects kube.ResourceList, _ ...kube.ClientCreateOption) (*kube.Result, error) {
	if len(objects) > 0 && isHook(contentOf(objects[0])) {
		return &kube.Result{Created: objects}, c.startHook(objects)
	}
	return &kube.Result{Created: objects}, c.applier(nil, false).all(objects)
}

// Update applies objects without reading them first. Deletions are Helm's, as far as they are allowed.
func (c *kubeClient) Update(original, target kube.ResourceList, options ...kube.ClientUpdateOption) (*kube.Result, error) {
	result := &kube.Result{Updated: target}
	leftovers, err := c.leftovers(original, target)
	if err != nil {
		return result, err
	}
	touched := c.touched(target)
	if err := c.spareFields(touched); err != nil {
		return result, err
	}
	if err := c.keepReplicas(original, target); err != nil {
		return result, err
	}
	if err := keepSelectors(touched); err != nil {
		return result, err
	}
	if err := c.clearFailedPods(touched); err != nil {
		return result, err
	}
	if err := c.applier(original, !c.history.appliedByServer()).all(touched); err != nil {
		return result, err
	}
	removed, err := c.deletable(append(original.Difference(target), leftovers...))
	if err != nil || len(removed) == 0 {
		return result, err
	}
	deleted, err := c.Client.Update(removed, kube.ResourceList{}, options...)
	result.Deleted = deleted.Deleted
	return result, err
}

func (c *kubeClient) applier(original kube.ResourceList, migrate bool) *applier {
	patched := func() { c.history.patched.Store(true) }
	return &applier{original: original, migrate: migrate, ignoreUnknownFields: c.ignoreUnknownFields, patched: patched}
}

// HasName is false for an object with generateName, until it is created.
func hasName(info *resource.Info) bool { return info.Name != "" }

func definesAPIs(objects kube.ResourceList) bool {
	return slices.ContainsFunc(objects, func(info *resource.Info) bool { return kindOf(info) == "CustomResourceDefinition" })
}
