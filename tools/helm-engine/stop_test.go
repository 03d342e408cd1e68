package main

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

var (
	migration      = object("Job/migrate", hookFor("pre-upgrade"))
	podOfMigration = object("Pod/migrate-abcde", "metadata: {labels: {batch.kubernetes.io/job-name: migrate}}")
)

// FailedWith records a failed revision whose hook has begun, unless its phase is empty.
func (w *world) failedWith(hook *unstructured.Unstructured, phase releasev1.HookPhase) {
	revision := w.record(common.StatusFailed, hook)
	if phase != "" {
		revision.Hooks[0].LastRun = releasev1.HookExecution{StartedAt: time.Now(), Phase: phase}
	}
	w.succeeds(w.storage().Update(revision))
}

func TestWhichHooksAreStopped(t *testing.T) {
	const begun, foreground, background = releasev1.HookPhaseRunning, metav1.DeletePropagationForeground, metav1.DeletePropagationBackground
	pod, generated := object("Pod/check", hookFor("test")), object("Job/migrate-", hookFor("pre-upgrade"))
	named := merged(generated, "metadata: {name: migrate-abcde}", annotated(hookOf, releaseName))
	ifFailed := deletePolicy("hook-failed")
	type example struct {
		hook, live *unstructured.Unstructured
		phase      releasev1.HookPhase
		// Deletion is empty if the object stays. In the foreground, a Job stays until its pods are gone.
		deletion metav1.DeletionPropagation
	}
	inWorlds(t, map[string]example{
		"a Job that runs":                     {migration, migration, begun, foreground},
		"one that Helm gave up on":            {migration, migration, releasev1.HookPhaseFailed, foreground},
		"none that Helm has not begun":        {migration, migration, "", ""},
		"none that has succeeded for Helm":    {migration, migration, releasev1.HookPhaseSucceeded, ""},
		"none that is gone":                   {migration, nil, begun, ""},
		"no ordinary Job with its name":       {migration, object("Job/migrate", ours), begun, ""},
		"no complete Job":                     {merged(migration, ifFailed), merged(migration, jobComplete), begun, ""},
		"no failed Job, for its logs":         {migration, merged(migration, jobFailed), begun, ""},
		"a failed Job with hook-failed":       {merged(migration, ifFailed), merged(migration, jobFailed), begun, background},
		"a pod that runs":                     {pod, merged(pod, podRunning), begun, background},
		"no pod that has succeeded":           {merged(pod, ifFailed), merged(pod, podSucceeded), begun, ""},
		"no failed pod, for its logs":         {pod, merged(pod, podFailed), begun, ""},
		"a failed pod with hook-failed":       {merged(pod, ifFailed), merged(pod, podFailed), begun, background},
		"no other kind":                       {object("Secret/db", hookFor("pre-upgrade")), object("Secret/db", hookFor("pre-upgrade")), begun, ""},
		"a Job with a generated name":         {generated, named, begun, foreground},
		"no such Job of another release":      {generated, merged(named, annotated(hookOf, "api")), begun, ""},
		"no such Job of another of its hooks": {generated, merged(named, "metadata: {generateName: seed-}"), begun, ""},
	}, func(w *world, each example) {
		w.failedWith(each.hook, each.phase)
		w.add(each.live)

		must(w.run(stop))

		var deletion metav1.DeletionPropagation
		for _, options := range w.deletions {
			deletion = *options.PropagationPolicy
		}
		w.equal("deletion", deletion, each.deletion)
	})
}

func TestAStopEndsWhenThePodsAreGone(t *testing.T) {
	const advice = "kubectl -n shop delete pods -l batch.kubernetes.io/job-name=migrate --force"
	pod := object("Pod/check", hookFor("test"), "spec: {terminationGracePeriodSeconds: 15}")
	running := merged(podOfMigration, podRunning)
	type example struct {
		hook, live *unstructured.Unstructured
		goesAfter  time.Duration
		refused    refused
		took       time.Duration
		failure    string
	}
	inWorlds(t, map[string]example{
		"a pod that stops in time":      {hook: migration, live: running, goesAfter: 40 * time.Second, took: 40 * time.Second},
		"a pod that has succeeded":      {hook: migration, live: merged(podOfMigration, podSucceeded)},
		"a pod that has failed":         {hook: migration, live: merged(podOfMigration, podFailed)},
		"a pod of another Job":          {hook: migration, live: object("Pod/other", podRunning)},
		"a pod that stays":              {hook: migration, live: running, took: 45 * time.Second, failure: advice},
		"a Job that stays":              {hook: migration, live: merged(migration, neverGoes), took: 45 * time.Second, failure: advice},
		"a Job with a grace period":     {hook: merged(migration, "spec: {template: {spec: {terminationGracePeriodSeconds: 60}}}"), live: running, took: 105 * time.Second, failure: advice},
		"a test with a grace period":    {hook: pod, live: merged(pod, neverGoes), took: time.Minute, failure: "kubectl -n shop delete pod check --force"},
		"pods that may not be read":     {hook: migration, live: running, refused: refused{"LIST Pod": forbidden}},
		"pods that cannot be read":      {hook: migration, refused: refused{"LIST Pod": unavailable}, failure: "no answer"},
		"a Job that may not be read":    {hook: migration, refused: refused{"GET Job/migrate": forbidden}},
		"a Job that cannot be read":     {hook: migration, refused: refused{"GET Job/migrate": unavailable}, failure: "no answer"},
		"a Job that may not be deleted": {hook: migration, live: migration, refused: refused{"DELETE Job/migrate": forbidden}, failure: "no rights"},
	}, func(w *world, each example) {
		w.failedWith(each.hook, releasev1.HookPhaseRunning)
		w.add(each.live)
		w.refuse(each.refused)
		if each.goesAfter > 0 {
			time.AfterFunc(each.goesAfter, func() { w.remove(keyOfObject(each.live)) })
		}
		_, err := w.run(stop)
		w.failsWith(err, each.failure)
		w.took(each.took)
	})
}

func TestWhatAHookThatDoesNotStopHoldsUp(t *testing.T) {
	type example struct {
		earlier     objects
		goesForward bool
		refused     refused
		took        time.Duration
		failure     string
	}
	inWorlds(t, map[string]example{
		"an upgrade":                    {goesForward: true, took: 2 * time.Minute, failure: "its pods have not stopped"},
		"a rollback with the same hook": {earlier: objects{merged(migration, hookFor("pre-rollback"))}, took: 90 * time.Second, failure: "its pods have not stopped"},
		"a rollback that cannot look":   {refused: refused{"LIST Pod": unavailable}, failure: "no answer"},
		"no other rollback":             {took: 45 * time.Second},
	}, func(w *world, each example) {
		w.deployed(each.earlier...)
		w.failedWith(migration, releasev1.HookPhaseFailed)
		w.add(migration, merged(podOfMigration, podRunning))
		w.refuse(each.refused)
		var err error
		if each.goesForward {
			_, err = w.upgrade(objects{object("Service/web")})
		} else {
			_, err = w.rollback(1)
		}
		w.failsWith(err, each.failure)
		w.took(each.took)
		w.equal("deleted", w.deleted(), names{"Job/migrate"})
		w.equal("applied", w.sent("APPLY"), names(nil))
	})
}

func TestWhichJobMakesRoomForAHookWithItsName(t *testing.T) {
	type example struct {
		live      *unstructured.Unstructured
		isDeleted bool
	}
	inWorlds(t, map[string]example{
		"that of an earlier run": {merged(migration, jobComplete), true},
		"no ordinary one":        {object("Job/migrate", ofAnother, jobComplete), false},
	}, func(w *world, each example) {
		w.add(each.live)
		w.succeeds(w.client().clearHooks(w.build(migration)))
		w.equal("deleted", w.deleted(), onlyIf(each.isDeleted, "Job/migrate"))
	})
}

func TestAJobThatIsGoneAlreadyCountsAsStopped(t *testing.T) {
	inWorld(t, func(w *world) { w.succeeds(w.client().deleteAndWait(w.build(migration))) })
}
