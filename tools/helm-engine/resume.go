package main

import (
	"errors"
	"fmt"
	"time"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/kube"
	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

// Resume finishes the pending revision of an interrupted installation, upgrade, or rollback, with the objects and hooks
// that it has recorded. A new revision would run the hooks again, and those of an upgrade for an installation.
func resume(s *session, args []string) (string, error) {
	configuration := action.NewConfiguration()
	flags := newFlags()
	timeout := flags.Duration("timeout", 5*time.Minute, "")
	description := flags.String("description", "", "")
	revisions, err := s.continuePending(flags, args, configuration)
	if err != nil {
		return "", err
	}
	objects, err := objectsOf(revisions.own)
	if err != nil {
		return "", err
	}
	if err := s.approve(objects); err != nil {
		return "", err
	}
	return conclude(configuration, *timeout, *description, "Resuming failed")
}

// Conclude finishes the pending revision of this action, and records it with the description of its success or failure.
func conclude(configuration *action.Configuration, timeout time.Duration, success, failure string) (string, error) {
	client := configuration.KubeClient.(*kubeClient)
	own := client.history.own
	hooks := hooksInOrder(own)
	err := client.finish(configuration, timeout)
	if err == nil {
		own.SetStatus(common.StatusDeployed, success)
	} else {
		own.SetStatus(common.StatusFailed, fmt.Sprintf("%s: %s", failure, err))
	}
	output := describeRevision(own) + describeKept(configuration) + client.history.progress.describe(hooks)
	return output, errors.Join(err, configuration.Releases.Update(own))
}

// Finish does what Helm does between creating a revision and marking it as deployed. Only hooks cannot be done twice.
// What failed revisions had left was cleared before this one was created.
func (c *kubeClient) finish(configuration *action.Configuration, timeout time.Duration) error {
	own := c.history.own
	if err := c.runHooks(configuration, eventOf(own, "pre"), timeout); err != nil {
		return err
	}
	// Once the last hooks have begun, all objects were ready. A Job among them may be gone, and would run again.
	if !c.history.progress.isPast(len(hooksFor(own, eventOf(own, "pre")))) {
		if err := c.applyRevision(timeout); err != nil {
			return err
		}
	}
	if err := c.runHooks(configuration, eventOf(own, "post"), timeout); err != nil {
		return err
	}
	for _, earlier := range c.history.deployed() {
		earlier.Info.Status = common.StatusSuperseded
		if err := configuration.Releases.Update(earlier); err != nil {
			return err
		}
	}
	return nil
}

func (c *kubeClient) applyRevision(timeout time.Duration) error {
	target, err := c.buildRecorded(c.history.own.Manifest, true)
	if err != nil {
		return err
	}
	for _, info := range target {
		c.markAsOwn(info)
	}
	var original kube.ResourceList
	if before := c.history.lastApplied(); before != nil {
		if original, err = c.buildRecorded(before.Manifest, false); err != nil {
			return err
		}
	}
	if _, err := c.Update(original, target); err != nil {
		return err
	}
	return (&waiter{client: c}).WaitWithJobs(target, timeout)
}

// Deployed returns the revisions that are marked as deployed: normally one, or none.
func (h *history) deployed() []*releasev1.Release {
	var found []*releasev1.Release
	for _, kept := range h.kept {
		if revision := kept.(*releasev1.Release); revision.Info.Status == common.StatusDeployed {
			found = append(found, revision)
		}
	}
	return found
}

// LastApplied returns the newest revision that was deployed, even if it is superseded already; nil for an installation.
func (h *history) lastApplied() *releasev1.Release {
	var newest *releasev1.Release
	for _, kept := range h.kept {
		revision := kept.(*releasev1.Release)
		wasDeployed := revision.Info.Status == common.StatusDeployed || revision.Info.Status == common.StatusSuperseded
		if wasDeployed && (newest == nil || revision.Version > newest.Version) {
			newest = revision
		}
	}
	if deployed := h.deployed(); len(deployed) == 1 {
		return deployed[0]
	}
	if h.own.Info.Status == common.StatusPendingInstall {
		return nil
	}
	return newest
}
