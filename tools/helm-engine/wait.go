package main

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/cli-runtime/pkg/resource"

	"helm.sh/helm/v4/pkg/kube"
)

// How long to wait before an object is read again after an error.
const readAgain = 500 * time.Millisecond

// Objects of these kinds, and custom resources, can stop being ready while others are waited for.
var workloads = map[string]bool{"DaemonSet": true, "Deployment": true, "Pod": true, "StatefulSet": true}

// Waiter waits for objects by watching just them. Helm lists and watches all objects of their kinds, and lists the pods
// and ReplicaSets of a Deployment after each of its changes, without using them.
type waiter struct {
	kube.Waiter
	client *kubeClient
}

type change struct {
	object int
	result status.Result
	// Final tells that later changes of the object do not count.
	final bool
}

// WaitWithJobs waits until all objects are ready and all Jobs have completed, or failed.
func (w *waiter) WaitWithJobs(resources kube.ResourceList, timeout time.Duration) error {
	if definesAPIs(resources) {
		// The next component may look for them.
		defer w.client.session.cluster.readAgain()
	}
	objects := w.client.touched(resources).Filter(w.client.awaits)
	results := make([]status.Result, len(objects))
	for i, info := range objects {
		results[i] = statusOf(contentOf(info))
	}
	if settled(results) {
		return problems(objects, results, nil)
	}
	ctx, cancel := context.WithTimeout(w.client.session.ctx, timeout)
	defer cancel()
	changes := make(chan change)
	for i, info := range objects {
		w.observe(ctx, info, results[i], func(result status.Result, final bool) {
			select {
			case changes <- change{i, result, final}:
			case <-ctx.Done():
			}
		})
	}
	final := make([]bool, len(objects))
	for !settled(results) {
		select {
		case found := <-changes:
			if !final[found.object] {
				results[found.object], final[found.object] = found.result, found.final
			}
		case <-ctx.Done():
			return problems(objects, results, ctx.Err())
		}
	}
	return problems(objects, results, nil)
}

func (c *kubeClient) awaits(info *resource.Info) bool {
	return !slices.ContainsFunc(c.unawaited, func(pattern string) bool {
		matches, _ := path.Match(pattern, kindOf(info)+"/"+info.Name)
		return matches
	})
}

// Observe begins to report the changes of an object that had this status when it was applied.
func (w *waiter) observe(ctx context.Context, info *resource.Info, applied status.Result, report func(status.Result, bool)) {
	kind, ready := info.Mapping.GroupVersionKind, applied.Status == status.CurrentStatus
	custom := strings.Contains(kind.Group, ".") && !strings.HasSuffix(kind.Group, ".k8s.io")
	if ready && !workloads[kind.Kind] && !custom {
		return
	}
	go follow(ctx, info, func(result status.Result) {
		// A Job with a time to live is deleted after its end.
		ended := result.Status == status.CurrentStatus || result.Status == status.FailedStatus
		report(result, ended && kind.Kind == "Job")
	})
	switch {
	case ready:
	case kind.GroupKind().String() == "StatefulSet.apps":
		go replaceStuckPods(ctx, w.client.clients, info.Namespace, info.Name)
	case kind.GroupKind().String() == "PersistentVolumeClaim" && applied.Status == status.InProgressStatus && !hasLostVolume(contentOf(info)):
		go func() {
			if waitsForConsumer(ctx, w.client.clients, contentOf(info)) {
				report(current("It waits for its first pod"), true)
			}
		}()
	}
}

// Settled tells that nothing is left to wait for. An object that has failed stays so until somebody changes it.
func settled(results []status.Result) bool {
	for _, result := range results {
		if result.Status != status.CurrentStatus && result.Status != status.FailedStatus {
			return false
		}
	}
	return true
}

// Problems names the objects that are not ready, in Helm's words.
func problems(objects kube.ResourceList, results []status.Result, end error) error {
	var found []error
	for i, info := range objects {
		if results[i].Status != status.CurrentStatus {
			found = append(found, fmt.Errorf("resource %s/%s/%s not ready. status: %s, message: %s",
				info.Mapping.GroupVersionKind.Kind, info.Namespace, info.Name, results[i].Status, results[i].Message))
		}
	}
	return errors.Join(append(found, end)...)
}

// Follow reports every change of an object's status, beginning with the version that was applied.
func follow(ctx context.Context, info *resource.Info, report func(status.Result)) {
	helper := resource.NewHelper(info.Client, info.Mapping)
	version := info.ResourceVersion
	for ctx.Err() == nil {
		if version == "" {
			object, err := helper.Get(info.Namespace, info.Name)
			switch {
			case err == nil:
				read := object.(*unstructured.Unstructured)
				report(statusOf(read))
				version = read.GetResourceVersion()
			case apierrors.IsNotFound(err):
				report(status.Result{Status: status.NotFoundStatus, Message: "Resource not found"})
			}
			if err != nil {
				pause(ctx)
				continue
			}
		}
		stream, err := helper.WatchSingle(info.Namespace, info.Name, version)
		version = ""
		if err != nil {
			pause(ctx)
			continue
		}
		readEvents(ctx, stream, report)
	}
}

// ReadEvents reports changes until the server ends the stream, or has forgotten the version that it began with.
func readEvents(ctx context.Context, stream watch.Interface, report func(status.Result)) {
	defer stream.Stop()
	for {
		select {
		case event, open := <-stream.ResultChan():
			object, ok := event.Object.(*unstructured.Unstructured)
			switch {
			case !open || event.Type == watch.Error || !ok:
				return
			case event.Type == watch.Deleted:
				report(status.Result{Status: status.NotFoundStatus, Message: "Resource not found"})
			default:
				report(statusOf(object))
			}
		case <-ctx.Done():
			return
		}
	}
}

func pause(ctx context.Context) {
	select {
	case <-time.After(readAgain):
	case <-ctx.Done():
	}
}
