package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation"

	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

// Pending records an upgrade that was interrupted with this progress.
func (w *world) pending(label string, content ...*unstructured.Unstructured) {
	revision := w.record(common.StatusPendingUpgrade, content...)
	revision.Labels = map[string]string{progressLabel: label}
	w.succeeds(w.storage().Update(revision))
}

func TestAHookIsJudgedByItsOwnRun(t *testing.T) {
	hook := merged(migration, deletePolicy("hook-failed"))
	type example struct{ earlier, result, failure string }
	inWorlds(t, map[string]example{
		"a failure after a success": {jobComplete, jobFailed, "pre-upgrade hooks failed"},
		"a success after a failure": {jobFailed, jobComplete, ""},
	}, func(w *world, each example) {
		w.deployed()
		w.add(merged(hook, each.earlier))
		w.results["Job/migrate"] = each.result

		_, err := w.upgrade(objects{hook, object("Service/web")})

		w.failsWith(err, each.failure)
		w.took(runTime)
		w.equal("the release is applied", w.objects["Service/web"] != nil, err == nil)
		w.equal("the hook stays, with its logs", w.objects["Job/migrate"] != nil, true)
	})
}

func TestAnUpgradeAsARollbackRunsTheHooksOfARollback(t *testing.T) {
	content := objects{
		object("Job/migrate", hookFor("pre-upgrade,post-upgrade")), object("Job/undo", hookFor("pre-rollback")),
		object("Service/web"), object("Job/notify", hookFor("post-rollback")),
	}
	type example struct {
		result, failure  string
		applied, deleted names
		status           common.Status
	}
	inWorlds(t, map[string]example{
		"a success": {jobComplete, "", names{"Job/undo", "Service/web", "Job/notify"}, names{"Service/new"}, common.StatusDeployed},
		"a failure": {jobFailed, "pre-rollback hooks failed", names{"Job/undo"}, nil, common.StatusFailed},
	}, func(w *world, each example) {
		must(w.upgrade(objects{object("Service/new")}))
		w.requests, w.results["Job/undo"] = nil, each.result

		_, err := w.upgrade(content, "--as-rollback")

		w.failsWith(err, each.failure)
		w.equal("applied", w.sent("APPLY"), each.applied)
		w.equal("deleted", w.deleted(), each.deleted)
		last := must(w.storage().Last(releaseName)).(*releasev1.Release)
		w.equal("status", last.Info.Status, each.status)
		w.equal("stored upgrade hooks", len(hooksFor(last, releasev1.HookPreUpgrade)), 1)
	})
}

func TestWhichHooksGoWhenTheirActionEnds(t *testing.T) {
	type example struct {
		name, policy, result string
		stays                bool
	}
	inWorlds(t, map[string]example{
		"not by default":                 {"Job/migrate", "before-hook-creation", jobComplete, true},
		"with hook-succeeded":            {"Job/migrate", "hook-succeeded", jobComplete, false},
		"with a generated name":          {"Job/migrate-", "hook-succeeded", jobComplete, false},
		"no failure with hook-succeeded": {"Job/migrate", "hook-succeeded", jobFailed, true},
		"a timeout with hook-failed":     {"Job/migrate", "hook-failed", jobRunning, false},
		"no timeout without it":          {"Job/migrate", "before-hook-creation", jobRunning, true},
	}, func(w *world, each example) {
		w.results[each.name] = each.result
		output, err := w.upgrade(objects{object(each.name, hookFor("pre-install"), deletePolicy(each.policy))}, "--timeout=1m")
		w.equal("succeeds", err == nil, each.result == jobComplete)
		w.equal("stays", len(w.deleted()) == 0, each.stays)
		w.equal("output", output, "REVISION: 1\n")
	})
}

func TestATestThatStillRanIsNamedAsRepeated(t *testing.T) {
	check := object("Pod/check", hookFor("test"))
	inWorlds(t, map[string]string{"it runs": podRunning, "it has ended": podFailed}, func(w *world, earlier string) {
		w.deployed(check)
		w.add(merged(check, earlier))
		output := must(w.run(test))
		w.took(runTime)
		w.equal("it is named", strings.Contains(output, "REPEATED: Pod/check\n"), earlier == podRunning)
	})
}

func TestAnActionRecordsHowFarItsHooksHaveCome(t *testing.T) {
	inWorld(t, func(w *world) {
		w.results["Job/notify"] = jobFailed
		label := func() string { return must(w.storage().Last(releaseName)).(*releasev1.Release).Labels[progressLabel] }
		seen := make(chan string, 3)
		for index := range time.Duration(3) {
			time.AfterFunc(runTime/2+index*runTime, func() { seen <- label() })
		}

		_, err := w.upgrade(objects{object("Job/migrate", hookFor("pre-install")), object("Job/seed"), object("Job/notify", hookFor("post-install"))})

		w.failsWith(err, "failed post-install")
		w.equal("labels", names{<-seen, <-seen, <-seen, label()}, names{"0.started", "1.idle", "1.started", "1.failed"})
		must(w.rollback(1, "--no-hooks"))
		w.equal("the label of a deployed revision", label(), "")
	})
}

func TestAnInterruptedRevisionRunsOnlyTheHooksWithoutAResult(t *testing.T) {
	const first, second, service, last = "Job/z-first", "Job/a-second", "Service/web", "Job/last"
	content := objects{
		object(first, hookFor("pre-upgrade"), annotated("helm.sh/hook-weight", "-1"), deletePolicy("hook-succeeded")),
		object(second, hookFor("pre-upgrade")), object(service), object(last, hookFor("post-upgrade")),
		object("Job/of-others", hookFor("pre-install,post-rollback,test")),
	}
	ofRun := func(position int, parts ...string) *unstructured.Unstructured {
		run := fmt.Sprintf("%d-%d", time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro(), position)
		return merged(object([]string{first, second, last}[position], hookFor("pre-upgrade"), annotated(hookRun, run)), parts...)
	}
	type example struct {
		label            string
		live             objects
		applied, deleted names
		repeated         string
		failure          string
	}
	inWorlds(t, map[string]example{
		"before the first":        {applied: names{first, second, service, last}, deleted: names{"Service/old", first}},
		"between two":             {label: "1.idle", live: objects{ofRun(0, jobComplete)}, applied: names{second, service, last}, deleted: names{"Service/old", first}},
		"while one runs":          {label: "1.started", live: objects{ofRun(1)}, applied: names{service, last}, deleted: names{"Service/old"}},
		"while one has completed": {label: "1.started", live: objects{ofRun(1, jobComplete)}, applied: names{service, last}, deleted: names{"Service/old"}},
		"while one has failed":    {label: "1.started", live: objects{ofRun(1, jobFailed)}, failure: "pre-upgrade hooks failed"},
		"after a failure":         {label: "1.failed", failure: "Job/a-second had failed before the interruption"},
		"with a Job that is gone": {label: "1.started", applied: names{second, service, last}, deleted: names{"Service/old"}, repeated: second},
		"with a Job that is being deleted": {
			label: "1.started", live: objects{ofRun(1, beingDeleted)}, applied: names{second, service, last}, deleted: names{second, "Service/old"}, repeated: second,
		},
		"with the Job of an earlier run": {
			label: "1.started", live: objects{ofRun(1, jobComplete, annotated(hookRun, "1-1"))},
			applied: names{second, service, last}, deleted: names{second, "Service/old"}, repeated: second,
		},
		"while objects are applied": {label: "2.idle", applied: names{service, last}, deleted: names{"Service/old"}},
		"a second time":             {label: "2.idle.0", applied: names{service, last}, deleted: names{"Service/old"}, repeated: first},
		"while the last one runs":   {label: "2.started", live: objects{ofRun(2)}},
		"after the last one failed": {label: "2.failed", failure: "post-upgrade hooks failed"},
		"after the last one":        {label: "3.idle"},
	}, func(w *world, each example) {
		w.deployed(object("Service/old"))
		w.pending(each.label, content...)
		for _, live := range each.live {
			w.add(live)
			w.start(keyOfObject(live))
		}

		output, err := w.run(resume, "2")

		w.failsWith(err, each.failure)
		w.equal("applied", w.sent("APPLY"), each.applied)
		w.equal("deleted", w.deleted(), slices.Sorted(slices.Values(each.deleted)))
		_, repeated, _ := strings.Cut(output, "REPEATED: ")
		w.equal("repeated", strings.TrimSpace(repeated), each.repeated)
		w.equal("revisions", w.statuses(), map[bool]names{true: {"superseded", "deployed"}, false: {"deployed", "failed"}}[err == nil])
	})
}

func TestWhichRevisionsAreResumed(t *testing.T) {
	type example struct {
		status            common.Status
		revision, failure string
		objection         error
	}
	inWorlds(t, map[string]example{
		"the pending one":           {common.StatusPendingInstall, "1", "", nil},
		"none with another number":  {common.StatusPendingInstall, "2", "somebody else has changed", nil},
		"none that has ended":       {common.StatusFailed, "1", "somebody else has changed", nil},
		"none that is not the plan": {common.StatusPendingInstall, "1", "not the plan", errors.New("not the plan")},
	}, func(w *world, each example) {
		w.record(each.status, object("Job/seed"))
		w.objection = each.objection
		_, err := w.run(resume, each.revision)
		w.failsWith(err, each.failure)
		w.equal("applied", w.sent("APPLY"), onlyIf(err == nil, "Job/seed"))
		if err == nil {
			w.took(runTime)
			w.equal("it is the release's", w.client().owns(w.objects["Job/seed"]), true)
		}
	})
}

func TestWhichRevisionAResumedOneReplaces(t *testing.T) {
	const deployed, failed, superseded = common.StatusDeployed, common.StatusFailed, common.StatusSuperseded
	type example struct {
		statuses []common.Status
		deleted  names
	}
	inWorlds(t, map[string]example{
		"the deployed one":              {[]common.Status{deployed, superseded, common.StatusPendingUpgrade}, names{"Service/of-1"}},
		"the newest superseded one":     {[]common.Status{superseded, superseded, common.StatusPendingRollback}, names{"Service/of-2"}},
		"the newest of two":             {[]common.Status{deployed, deployed, common.StatusPendingUpgrade}, names{"Service/of-2"}},
		"also one that has failed":      {[]common.Status{superseded, failed, common.StatusPendingRollback}, names{"Service/of-1", "Service/of-2"}},
		"none from before an uninstall": {[]common.Status{superseded, common.StatusUninstalled, common.StatusPendingInstall}, nil},
	}, func(w *world, each example) {
		for index, status := range each.statuses {
			service := object(fmt.Sprintf("Service/of-%d", index+1))
			w.record(status, service)
			w.add(merged(service, ours))
		}
		must(w.run(resume, "3"))
		w.equal("deleted", w.deleted(), each.deleted)
	})
}

func TestHooksThatAnOlderVersionHasBegunAreNamedAsRepeated(t *testing.T) {
	created := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	hook := func(kind, name string, began time.Duration) *releasev1.Hook {
		events := []releasev1.HookEvent{releasev1.HookPreRollback}
		return &releasev1.Hook{Kind: kind, Name: name, Events: events, LastRun: releasev1.HookExecution{StartedAt: created.Add(began)}}
	}
	revision := &releasev1.Release{
		Info: &releasev1.Info{Status: common.StatusPendingRollback, LastDeployed: created},
		Hooks: []*releasev1.Hook{
			hook("Pod", "b", time.Second), hook("Job", "a", time.Second), hook("Secret", "c", time.Second), hook("Job", "of-the-copied-revision", -time.Second),
		},
	}
	read := progressOf(revision)
	equal(t, "output", read.describe(hooksInOrder(revision)), "REPEATED: Job/a\nREPEATED: Pod/b\n")
}

func TestTheProgressFitsIntoALabel(t *testing.T) {
	many := progress{finished: 999, state: hookStarted}
	for position := range 100 {
		many.repeat(900 + position/2)
	}
	revision := &releasev1.Release{Info: &releasev1.Info{Status: common.StatusPendingUpgrade}}
	many.writeTo(revision)
	equal(t, "problems", validation.IsValidLabelValue(revision.Labels[progressLabel]), names(nil))
	equal(t, "what is read back", progressOf(revision), many)
	equal(t, "the first positions", many.repeated[:2], []int{900, 901})
}

func TestAHookThatTimesOutIsStoppedByTheRollback(t *testing.T) {
	inWorlds(t, map[string]string{"with a name": "Job/migrate", "with a generated name": "Job/migrate-"}, func(w *world, name string) {
		w.deployed()
		_, err := w.upgrade(objects{object(name, hookFor("pre-upgrade"))}, "--timeout=1s")
		w.failsWith(err, "deadline exceeded")
		w.equal("deleted by the upgrade", len(w.deleted()), 0)
		must(w.rollback(1))
		w.equal("deleted by the rollback", len(w.deleted()), 1)
	})
}

func TestTheHookOfAFailedRevisionIsStoppedOnlyBeforeThoseOfTheNextBegin(t *testing.T) {
	inWorlds(t, map[string]string{"before": "", "afterwards": "0.started"}, func(w *world, label string) {
		w.failedWith(migration, releasev1.HookPhaseFailed)
		w.pending(label, migration)
		w.add(migration)
		must(w.run(hooks, "2"))
		w.equal("deleted", w.deleted(), onlyIf(label == "", "Job/migrate"))
	})
}

func TestWhichFinishedHooksAResumedRevisionDeletes(t *testing.T) {
	type example struct {
		name, policy string
		refused      refused
		isDeleted    bool
		failure      string
	}
	inWorlds(t, map[string]example{
		"a Secret":                 {name: "Secret/db", isDeleted: true},
		"none with another policy": {name: "Secret/db", policy: deletePolicy("hook-failed")},
		"never a definition":       {name: "CustomResourceDefinition/db"},
		"none without the right":   {name: "Secret/db", refused: refused{"DELETE Secret/db": forbidden}, failure: "no rights"},
	}, func(w *world, each example) {
		hook := object(each.name, hookFor("pre-upgrade"), deletePolicy("hook-succeeded"), each.policy)
		w.pending("1.idle", hook)
		w.add(hook)
		w.refuse(each.refused)
		_, err := w.run(resume, "1", "--may-delete="+each.name)
		w.failsWith(err, each.failure)
		w.equal("deleted", w.deleted(), onlyIf(each.isDeleted, each.name))
	})
}

func TestAHookWhoseActionIsCanceledHasNotFailed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pending("", migration)
		time.AfterFunc(runTime/2, w.cancel)
		_, err := w.run(hooks, "1", "--event=pre-upgrade")
		w.failsWith(err, "context canceled")
		w.equal("the label", must(w.storage().Last(releaseName)).(*releasev1.Release).Labels[progressLabel], "0.started")
	})
}

func TestAHookThatSomebodyDeletesHasNotSucceeded(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deployed()
		time.AfterFunc(runTime/2, func() { w.remove("Job/migrate") })
		_, err := w.upgrade(objects{migration}, "--timeout=1m")
		w.failsWith(err, "pre-upgrade hooks failed")
	})
}
