package main

import (
	"errors"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/cli-runtime/pkg/resource"

	"helm.sh/helm/v4/pkg/kube"
)

// Leftovers returns the objects that failed revisions created and that the target does not have. Helm compares only with
// the last deployed revision, and would leave them running.
func (c *kubeClient) leftovers(original, target kube.ResourceList) (kube.ResourceList, error) {
	var found kube.ResourceList
	for _, failed := range c.history.failedSinceDeployed() {
		objects, err := c.buildRecorded(failed.Manifest, false)
		if err != nil {
			return nil, err
		}
		for _, info := range objects.Difference(original).Difference(target).Difference(found) {
			if c.owned(info) != nil {
				found.Append(info)
			}
		}
	}
	return found, nil
}

// Owned returns the live object if Helm applied it for this release, and else nil. The revision may have failed because
// the deployer must not touch it.
func (c *kubeClient) owned(info *resource.Info) *unstructured.Unstructured {
	live, err := readLive(info)
	if err != nil || !c.owns(live) {
		return nil
	}
	return live
}

func (c *kubeClient) owns(live *unstructured.Unstructured) bool {
	owner := live.GetAnnotations()
	return owner["meta.helm.sh/release-name"] == c.history.name && owner["meta.helm.sh/release-namespace"] == c.Namespace
}

// ReadLive leaves the manifest in info as it is.
func readLive(info *resource.Info) (*unstructured.Unstructured, error) {
	object, err := helperFor(info).Get(info.Namespace, info.Name)
	if err != nil {
		return nil, err
	}
	return object.(*unstructured.Unstructured), nil
}

// ClearFailures removes what would make this action fail like the one before.
func (c *kubeClient) clearFailures() error {
	return errors.Join(c.stopEarlierHooks(), c.clearFailedJobs())
}

// ClearFailedPods deletes the pods among these objects that have failed, be it at their start or by an eviction.
// Such a pod never starts again, so the action would fail with it.
func (c *kubeClient) clearFailedPods(objects kube.ResourceList) error {
	failed := objects.Filter(func(info *resource.Info) bool {
		if info.Mapping.GroupVersionKind.GroupKind().String() != "Pod" || !c.awaits(info) {
			return false
		}
		live := c.owned(info)
		return live != nil && hasFailed(live)
	})
	return c.unlessOnWayBack(c.deleteAndWait(failed))
}

// ClearFailedJobs deletes the failed Jobs of failed revisions, so that they run again if the next one has them, too.
func (c *kubeClient) clearFailedJobs() error {
	var jobs kube.ResourceList
	for _, failed := range c.history.failedSinceDeployed() {
		objects, err := c.buildRecorded(failed.Manifest, false)
		if err != nil {
			return err
		}
		jobs = append(jobs, objects.Difference(jobs).Filter(func(info *resource.Info) bool {
			if kindOf(info) != "Job" {
				return false
			}
			live := c.owned(info)
			return live != nil && hasFailed(live)
		})...)
	}
	return c.deleteAndWait(jobs)
}
