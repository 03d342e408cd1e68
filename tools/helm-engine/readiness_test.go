package main

import (
	"testing"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const (
	twoReplicas = "{metadata: {generation: 2}, spec: {replicas: 2}}"
	rolledOut   = "status: {observedGeneration: 2, replicas: 2, updatedReplicas: 2, readyReplicas: 2, availableReplicas: 2, currentReplicas: 2, conditions: [{type: Available, status: 'True'}]}"
	rollingOut  = "status: {updatedReplicas: 1, currentReplicas: 1}"
	pastLimit   = "status: {conditions: [{type: Progressing, status: 'False', reason: ProgressDeadlineExceeded}]}"
	onDelete    = "spec: {updateStrategy: {type: OnDelete}}"
	isReady     = "status: {conditions: [{type: Ready, status: 'True'}]}"
	isNotReady  = "status: {conditions: [{type: Ready, status: 'False'}]}"
	ofNoAddOn   = "apiVersion: example.com/v1"
)

func TestWhichObjectsAreReady(t *testing.T) {
	const onTwoNodes = "{metadata: {generation: 2}, status: {observedGeneration: 2, desiredNumberScheduled: 2, currentNumberScheduled: 2, updatedNumberScheduled: 2, numberAvailable: 2, numberReady: 2}}"
	const oneOldDaemon = "status: {updatedNumberScheduled: 1}"
	deployment, set := object("Deployment/web", twoReplicas, rolledOut), object("StatefulSet/db", twoReplicas, rolledOut)
	for want, cases := range map[status.Status]map[string]*unstructured.Unstructured{
		status.CurrentStatus: {
			"a Deployment that has rolled out":          deployment,
			"a paused Deployment":                       merged(deployment, rollingOut, "spec: {paused: true}"),
			"a StatefulSet that has rolled out":         set,
			"a StatefulSet updated up to its partition": merged(set, rollingOut, "spec: {updateStrategy: {rollingUpdate: {partition: 1}}}"),
			"a StatefulSet with OnDelete":               merged(set, rollingOut, onDelete),
			"a DaemonSet that has rolled out":           object("DaemonSet/agent", onTwoNodes),
			"a DaemonSet with OnDelete":                 object("DaemonSet/agent", onTwoNodes, oneOldDaemon, onDelete),
			"a complete Job":                            object("Job/migrate", jobComplete),
			"a suspended Job":                           object("Job/migrate", "spec: {suspend: true}"),
			"a ready pod":                               object("Pod/web", podReady),
			"a pod that has succeeded":                  object("Pod/web", podSucceeded),
			"a bound claim":                             object("PersistentVolumeClaim/data", "status: {phase: Bound}"),
			"an autoscaler without metrics":             object("HorizontalPodAutoscaler/web", isNotReady),
			"an Argo Rollout":                           object("Rollout/web", isNotReady),
			"a ready custom resource":                   object("Database/db", isReady),
			"a custom resource without a status":        object("Database/db"),
			"a suspended custom resource":               object("Database/db", isNotReady, "spec: {suspended: true}"),
			"a ready Job of another group":              object("Job/migrate", ofNoAddOn, isReady),
			"a ready Pod of another group":              object("Pod/web", ofNoAddOn, isReady, podFailed),
		},
		status.InProgressStatus: {
			"a Deployment with an old pod":              merged(deployment, rollingOut),
			"a Deployment with an unavailable pod":      merged(deployment, "status: {availableReplicas: 1}"),
			"a Deployment whose change was not seen":    merged(deployment, "metadata: {generation: 3}"),
			"a change after a missed deadline":          merged(deployment, pastLimit, "metadata: {generation: 3}"),
			"a Deployment that is no longer paused":     merged(deployment, rollingOut, "spec: {paused: false}"),
			"a StatefulSet with an old pod":             merged(set, rollingOut, "spec: {updateStrategy: {rollingUpdate: {partition: 0}}}"),
			"a DaemonSet with an old pod":               object("DaemonSet/agent", onTwoNodes, oneOldDaemon),
			"a Job that runs":                           object("Job/migrate", jobRunning),
			"a Job that retries":                        object("Job/migrate", jobRunning, "status: {failed: 1}"),
			"a Job whose last pods still stop":          object("Job/migrate", "status: {conditions: [{type: SuccessCriteriaMet, status: 'True'}]}"),
			"a Job whose conditions are false":          object("Job/migrate", "status: {conditions: [{type: Complete, status: 'False'}, {type: Failed, status: 'False'}]}"),
			"a pod that is not ready":                   object("Pod/web", podRunning),
			"a pending claim":                           object("PersistentVolumeClaim/data", "status: {phase: Pending}"),
			"a custom resource that is not ready":       object("Database/db", isNotReady),
			"a custom resource with OnDelete":           object("Database/db", isNotReady, onDelete),
			"a custom resource that is not Argo's kind": object("Workflow/web", "apiVersion: argoproj.io/v1alpha1", isNotReady),
			"a Rollout of another group":                object("Rollout/web", ofNoAddOn, isNotReady),
		},
		status.FailedStatus: {
			"a Deployment past its deadline": merged(deployment, pastLimit),
			"a failed Job":                   object("Job/migrate", jobFailed),
			"a failed pod":                   object("Pod/web", podFailed),
			"a stalled custom resource":      object("Database/db", "status: {conditions: [{type: Stalled, status: 'True'}]}"),
		},
		status.TerminatingStatus: {"a Deployment that is being deleted": merged(deployment, beingDeleted)},
		status.UnknownStatus: {
			"a Job with unreadable conditions":             object("Job/migrate", "status: {conditions: done}"),
			"a custom resource with unreadable conditions": object("Database/db", "status: {conditions: done}"),
		},
	} {
		for name, each := range cases {
			equal(t, name, statusOf(each).Status, want)
		}
	}
}
