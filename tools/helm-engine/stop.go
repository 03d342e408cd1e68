package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/cli-runtime/pkg/resource"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/kube"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

// How long a Job or a pod may take to disappear, beyond the time that its manifest gives it to stop.
const hookDeletion = 2 * time.Minute

// The same for the way back, whose own time is running. It is above the default grace period.
const hookDeletionOnWayBack = 45 * time.Second

var errStillRuns = errors.New("it is left from an earlier run, and its pods have not stopped")

// Stop ends all hooks and tests of a release that still run, and returns when their pods are gone.
func stop(s *session, args []string) (string, error) {
	configuration := action.NewConfiguration()
	revisions, err := s.parse(newFlags(), args, 1, configuration)
	if err != nil {
		return "", err
	}
	kept, err := revisions.revisions()
	for _, revision := range kept {
		err = errors.Join(err, configuration.KubeClient.(*kubeClient).stopHooks(revision.(*releasev1.Release)))
	}
	return "", err
}

// DescribeRestarted has a line for each hook that still ran from an earlier action, and was stopped to run again.
func describeRestarted(configuration *action.Configuration) string {
	var text strings.Builder
	for _, name := range configuration.KubeClient.(*kubeClient).restarted {
		fmt.Fprintf(&text, "REPEATED: %s\n", name)
	}
	return text.String()
}

// StopEarlierHooks stops the hooks of failed revisions. A pod that does not stop, as on a lost node, does not hold up the
// way back, unless that has the same hook.
func (c *kubeClient) stopEarlierHooks() error {
	if c.history.progress.state != "" {
		// They were stopped before the first hook of this revision. What has their names now belongs to this one.
		return nil
	}
	return c.unlessOnWayBack(c.stopHooks(c.history.failedSinceDeployed()...))
}

// UnlessOnWayBack drops the error that a pod does not go away if this action is a way back, which must go on.
func (c *kubeClient) unlessOnWayBack(err error) error {
	if errors.Is(err, errStillRuns) && !c.goesForward {
		return nil
	}
	return err
}

// StopHooks deletes the Jobs and pods of hooks that Helm gave up on and that are still running, such as a migration that
// would otherwise go on after its release was rolled back. Those that have ended stay, unless their policy says otherwise.
func (c *kubeClient) stopHooks(revisions ...*releasev1.Release) error {
	for _, revision := range revisions {
		for _, hook := range revision.Hooks {
			if hook.LastRun.StartedAt.IsZero() || hook.LastRun.Phase == releasev1.HookPhaseSucceeded {
				continue
			}
			if err := c.stopHook(hook); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *kubeClient) stopHook(hook *releasev1.Hook) error {
	objects, err := c.buildRecorded(hook.Manifest, false)
	if err != nil {
		return err
	}
	for _, info := range objects.Filter(runsPods) {
		runs, err := c.runsOf(info)
		if err != nil && !apierrors.IsForbidden(err) {
			return objectError(info, err)
		}
		var unwanted kube.ResourceList
		for _, live := range runs {
			if !hasEnded(live) || (hasFailed(live) && slices.Contains(hook.DeletePolicies, releasev1.HookFailed)) {
				named := *info
				named.Name = live.GetName()
				unwanted = append(unwanted, &named)
			}
		}
		if err := c.deleteAndWait(unwanted); err != nil {
			return err
		}
		if err := c.waitForPods(info); err != nil {
			return err
		}
	}
	return nil
}

// RunsOf returns the live Jobs or pods of a hook. With generateName, it can have several.
func (c *kubeClient) runsOf(hook *resource.Info) ([]*unstructured.Unstructured, error) {
	if hasName(hook) {
		live, err := readLive(hook)
		if apierrors.IsNotFound(err) || (err == nil && !isHook(live)) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		return []*unstructured.Unstructured{live}, nil
	}
	all, err := helperFor(hook).List(hook.Namespace, "", &metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	var runs []*unstructured.Unstructured
	for _, live := range all.(*unstructured.UnstructuredList).Items {
		if live.GetAnnotations()[hookOf] == c.history.name && live.GetGenerateName() == contentOf(hook).GetGenerateName() {
			runs = append(runs, &live)
		}
	}
	return runs, nil
}

// ClearHooks deletes the Jobs and pods that earlier runs of these hooks left behind, whatever their delete policy is.
// Helm would take their result for that of this run, or fail because they cannot be changed.
func (c *kubeClient) clearHooks(objects kube.ResourceList) error {
	for _, info := range objects.Filter(runsPods) {
		if live := liveHook(info); live != nil {
			if !hasEnded(live) && !c.started.Contains(info) {
				c.restarted = append(c.restarted, c.nameOf(info))
			}
			if err := c.deleteAndWait(kube.ResourceList{info}); err != nil {
				return err
			}
		}
		if err := c.waitForPods(info); err != nil {
			return err
		}
	}
	return nil
}

// LiveHook returns the Job or the pod of a hook; nil if there is none, or if this is anything else.
func liveHook(info *resource.Info) *unstructured.Unstructured {
	if !runsPods(info) || !hasName(info) {
		return nil
	}
	live, err := readLive(info)
	if err != nil || !isHook(live) {
		return nil
	}
	return live
}

func hasEnded(hook *unstructured.Unstructured) bool {
	if hook.GetKind() == "Job" {
		return jobStatus(hook).Status != status.InProgressStatus
	}
	phase, _, _ := unstructured.NestedString(hook.Object, "status", "phase")
	return phase == "Succeeded" || phase == "Failed"
}

func hasFailed(hook *unstructured.Unstructured) bool {
	phase, _, _ := unstructured.NestedString(hook.Object, "status", "phase")
	return phase == "Failed" || jobStatus(hook).Status == status.FailedStatus
}

// DeleteAndWait returns when the Jobs or pods are gone. A Job that runs stays until its pods are gone.
func (c *kubeClient) deleteAndWait(objects kube.ResourceList) error {
	for _, info := range objects {
		helper, propagation := helperFor(info), metav1.DeletePropagationForeground
		if live, err := readLive(info); kindOf(info) == "Pod" || (err == nil && hasEnded(live)) {
			// This does not depend on the garbage collector, which can lag far behind.
			propagation = metav1.DeletePropagationBackground
		}
		_, err := helper.DeleteWithOptions(info.Namespace, info.Name, &metav1.DeleteOptions{PropagationPolicy: &propagation})
		if err != nil && !apierrors.IsNotFound(err) {
			return objectError(info, err)
		}
		if err := c.untilStopped(info, func() (bool, error) {
			_, err := helper.Get(info.Namespace, info.Name)
			if apierrors.IsNotFound(err) {
				return true, nil
			}
			return false, err
		}); err != nil {
			return err
		}
	}
	return nil
}

// WaitForPods returns when no pod of a Job with this name runs. Its pods outlive a Job that was deleted in the background.
func (c *kubeClient) waitForPods(hook *resource.Info) error {
	if kindOf(hook) != "Job" || !hasName(hook) {
		return nil
	}
	ofJob := metav1.ListOptions{LabelSelector: batchv1.JobNameLabel + "=" + hook.Name}
	return c.untilStopped(hook, func() (bool, error) {
		pods, err := c.clients.CoreV1().Pods(hook.Namespace).List(c.session.ctx, ofJob)
		if apierrors.IsForbidden(err) || apierrors.IsBadRequest(err) {
			// The deployer may not read pods, or the API server is going to refuse the name.
			return true, nil
		}
		return err == nil && !slices.ContainsFunc(pods.Items, func(pod corev1.Pod) bool {
			return pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed
		}), err
	})
}

func (c *kubeClient) untilStopped(hook *resource.Info, hasStopped func() (bool, error)) error {
	limit := hookDeletionOnWayBack
	if c.goesForward {
		limit = hookDeletion
	}
	for deadline := time.Now().Add(limit + gracePeriod(hook)); time.Now().Before(deadline); pause(c.session.ctx) {
		stopped, err := hasStopped()
		if err != nil {
			return objectError(hook, err)
		}
		if stopped {
			return nil
		}
	}
	pods := "pod " + hook.Name
	if kindOf(hook) == "Job" {
		pods = "pods -l " + batchv1.JobNameLabel + "=" + hook.Name
	}
	advice := "if their node is lost, run kubectl -n %s delete %s --force"
	return fmt.Errorf("%s %s: %w: "+advice, kindOf(hook), hook.Name, errStillRuns, hook.Namespace, pods)
}

func gracePeriod(hook *resource.Info) time.Duration {
	path := []string{"spec", "terminationGracePeriodSeconds"}
	if kindOf(hook) == "Job" {
		path = append([]string{"spec", "template"}, path...)
	}
	seconds, _, _ := unstructured.NestedInt64(contentOf(hook).Object, path...)
	return time.Duration(seconds) * time.Second
}

// BeforeDeletingHooks stops those that still run, which Helm would delete in the background. It returns the objects that
// Helm may delete.
func (c *kubeClient) beforeDeletingHooks(objects kube.ResourceList) (kube.ResourceList, error) {
	objects = objects.Difference(c.failedHooks)
	return objects, c.clearHooks(objects.Filter(func(info *resource.Info) bool {
		live := liveHook(info)
		return live != nil && !hasEnded(live)
	}))
}
