package main

import (
	"testing"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	"k8s.io/apimachinery/pkg/watch"
)

func TestWhenTheWaitEnds(t *testing.T) {
	const timeout = 5 * time.Minute
	const deleted = "deleted"
	type event struct{ name, part string }
	ready := object("Deployment/web", twoReplicas, rolledOut)
	starting, job := merged(ready, rollingOut), object("Job/migrate", jobRunning)
	claim := object("PersistentVolumeClaim/data", "{metadata: {uid: data}, status: {phase: Pending}}")
	waitsForPod := object("Event/data", "{reason: WaitForFirstConsumer, involvedObject: {uid: data}}")
	type example struct {
		applied, others objects
		// Events happen one minute after another.
		events  []event
		flags   names
		refused refused
		took    time.Duration
		failure string
	}
	inWorlds(t, map[string]example{
		"at once if all are ready": {applied: objects{ready, object("ConfigMap/web")}},
		"at once if one has failed before": {
			applied: objects{ready, merged(job, jobFailed)}, failure: "Job/shop/migrate not ready. status: Failed",
		},
		"with the last object": {
			applied: objects{starting, job}, events: []event{{"Job/migrate", jobComplete}, {"Deployment/web", rolledOut}}, took: 2 * time.Minute,
		},
		"with the timeout": {applied: objects{starting}, took: timeout, failure: "Deployment/shop/web not ready. status: InProgress"},
		"with a failure, once the others are ready": {
			applied: objects{starting, job}, events: []event{{"Job/migrate", jobFailed}, {"Deployment/web", rolledOut}},
			took: 2 * time.Minute, failure: "Job/shop/migrate not ready. status: Failed",
		},
		"not while a workload has stopped being ready": {
			applied: objects{ready, job}, events: []event{{"Deployment/web", rollingOut}, {"Job/migrate", jobComplete}},
			took: timeout, failure: "Deployment/shop/web not ready",
		},
		"not if a workload was only ready for a while": {
			applied: objects{starting, job}, events: []event{{"Deployment/web", rolledOut}, {"Deployment/web", rollingOut}, {"Job/migrate", jobComplete}},
			took: timeout, failure: "Deployment/shop/web not ready",
		},
		"not while a custom resource has stopped being ready": {
			applied: objects{object("Database/db"), job}, events: []event{{"Database/db", isNotReady}, {"Job/migrate", jobComplete}},
			took: timeout, failure: "Database/shop/db not ready",
		},
		"not if an object is deleted": {
			applied: objects{ready, job}, events: []event{{"Deployment/web", deleted}, {"Job/migrate", jobComplete}},
			took: timeout, failure: "Deployment/shop/web not ready. status: NotFound",
		},
		"not if a Job is deleted before its end": {
			applied: objects{job}, events: []event{{"Job/migrate", jobRunning}, {"Job/migrate", deleted}}, took: timeout, failure: "status: NotFound",
		},
		"although a complete Job has deleted itself": {
			applied: objects{starting, job}, events: []event{{"Job/migrate", jobComplete}, {"Job/migrate", deleted}, {"Deployment/web", rolledOut}},
			took: 3 * time.Minute,
		},
		"although a failed Job has deleted itself": {
			applied: objects{starting, job}, events: []event{{"Job/migrate", jobFailed}, {"Job/migrate", deleted}, {"Deployment/web", rolledOut}},
			took: 3 * time.Minute, failure: "status: Failed",
		},
		"also if watches are refused": {
			applied: objects{starting}, refused: refused{"WATCH Deployment": unavailable}, events: []event{{"Deployment/web", rolledOut}}, took: time.Minute,
		},
		"not if an object is deleted while watches are refused": {
			applied: objects{ready, job}, refused: refused{"WATCH Deployment": unavailable}, events: []event{{"Deployment/web", deleted}, {"Job/migrate", jobComplete}},
			took: timeout, failure: "status: NotFound",
		},
		"not if an object cannot be read": {
			applied: objects{starting}, refused: refused{"WATCH Deployment": forbidden, "GET Deployment/web": forbidden},
			events: []event{{"Deployment/web", rolledOut}}, took: timeout, failure: "status: InProgress",
		},
		"without what noWaitFor names": {applied: objects{starting, job}, flags: names{"--no-wait-for=Deployment/w*", "--no-wait-for=Job/migrate"}},
		"not without what noWaitFor does not name": {
			applied: objects{starting}, flags: names{"--no-wait-for=Deployment/we", "--no-wait-for=Job/*"}, took: timeout, failure: "not ready",
		},
		"without a claim that waits for its first pod": {applied: objects{claim}, others: objects{waitsForPod}},
		"not without a claim that waits for something else": {
			applied: objects{claim}, others: objects{merged(waitsForPod, "reason: ProvisioningFailed")}, took: timeout, failure: "not Bound",
		},
		"not without a claim that has lost its volume since": {
			applied: objects{merged(claim, "status: {phase: Lost}")}, others: objects{waitsForPod}, took: timeout, failure: "not Bound",
		},
		"not without a claim whose predecessor waited for a pod": {
			applied: objects{claim}, others: objects{merged(waitsForPod, "involvedObject: {uid: earlier}")}, took: timeout, failure: "not Bound",
		},
		"not without a claim whose events cannot be read": {
			applied: objects{claim}, others: objects{waitsForPod}, refused: refused{"LIST Event": forbidden}, took: timeout, failure: "not Bound",
		},
		"not without a claim that is being deleted": {
			applied: objects{merged(claim, beingDeleted)}, others: objects{waitsForPod}, took: timeout, failure: "status: Terminating",
		},
	}, func(w *world, each example) {
		w.add(append(each.applied, each.others...)...)
		applied := w.build(each.applied...)
		for _, info := range applied {
			w.succeeds(info.Get())
		}
		w.refuse(each.refused)
		for index, happening := range each.events {
			time.AfterFunc(time.Duration(index+1)*time.Minute, func() {
				if happening.part == deleted {
					w.remove(happening.name)
				} else {
					w.edit("controller", happening.name, happening.part)
				}
			})
		}

		w.failsWith((&waiter{client: w.client(each.flags...)}).WaitWithJobs(applied, timeout), each.failure)
		w.took(each.took)
	})
}

func TestARevisionIsDeployedOnlyIfItBecomesReady(t *testing.T) {
	type example struct{ name, result, failure, status string }
	inWorlds(t, map[string]example{
		"a complete Job":       {"Job/migrate", jobComplete, "", "deployed"},
		"a failed Job":         {"Job/migrate", jobFailed, "status: Failed", "failed"},
		"a Job without an end": {"Job/migrate", jobRunning, "deadline exceeded", "failed"},
		"a ready pod":          {"Pod/migrate", podReady, "", "deployed"},
		"a failed pod":         {"Pod/migrate", podFailed, "status: Failed", "failed"},
	}, func(w *world, each example) {
		w.results[each.name] = each.result
		_, err := w.upgrade(objects{object(each.name)}, "--timeout=1m")
		w.failsWith(err, each.failure)
		w.equal("revisions", w.statuses(), names{each.status})
	})
}

func TestACanceledWaitIsNoSuccess(t *testing.T) {
	inWorld(t, func(w *world) {
		time.AfterFunc(runTime/2, w.cancel)
		_, err := w.upgrade(objects{object("Job/migrate")})
		w.failsWith(err, "context canceled")
		w.equal("revisions", w.statuses(), names{"failed"})
	})
}

func TestAWatchThatEndsSaysNothingAboutItsObject(t *testing.T) {
	for name, end := range map[string]func(*watch.FakeWatcher){
		"it is closed":        (*watch.FakeWatcher).Stop,
		"its version is gone": func(stream *watch.FakeWatcher) { stream.Error(object("Status/gone", "{apiVersion: v1, code: 410}")) },
	} {
		stream := watch.NewFakeWithChanSize(2, false)
		stream.Modify(object("Job/migrate", jobRunning))
		end(stream)
		stream.Stop()
		var reported []status.Status
		readEvents(t.Context(), stream, func(result status.Result) { reported = append(reported, result.Status) })
		equal(t, name, reported, []status.Status{status.InProgressStatus})
	}
}
