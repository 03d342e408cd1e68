package main

import (
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"helm.sh/helm/v4/pkg/release/common"
	"helm.sh/helm/v4/pkg/storage"
)

func TestTheHistoryLosesItsOldestRevisionsButNotTheDeployedOne(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deployed()
		w.record(common.StatusFailed)
		w.record(common.StatusFailed)
		must(w.upgrade(nil, "--history-max=3"))
		w.equal("deleted", w.deleted(), names{"Secret/sh.helm.release.v1.web.v2"})
		w.equal("revisions", w.statuses(), names{"superseded", "failed", "deployed"})
	})
}

func TestAnUnreadableHistoryIsNotTakenForAnEmptyOne(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deployed()
		w.refuse(refused{"LIST Secret": unavailable})
		_, err := w.upgrade(objects{object("Service/web")})
		w.failsWith(err, "no answer")
		w.equal("applied", w.sent("APPLY"), names(nil))
	})
}

func TestACanceledActionLeavesARevisionThatAnotherHasResumed(t *testing.T) {
	inWorld(t, func(w *world) {
		time.AfterFunc(runTime/2, func() {
			w.edit("next-leader", "Secret/sh.helm.release.v1.web.v1")
			w.cancel()
		})
		_, err := w.upgrade(objects{object("Job/migrate")})
		w.failsWith(err, "context canceled")
		w.equal("revisions", w.statuses(), names{"pending-install"})
	})
}

func TestTheHistoryShowsTheRevisionOfItsAction(t *testing.T) {
	inWorld(t, func(w *world) {
		next := w.record(common.StatusDeployed)
		revisions := storage.Init(w.client().history)
		next.Version++
		w.succeeds(revisions.Create(next))
		w.equal("revisions", len(must(revisions.History(releaseName))), 2)
	})
}

func TestTheHistoryIsReadEvenIfTheServerLagsBehindTheOperator(t *testing.T) {
	inWorlds(t, map[string]*apierrors.StatusError{"it has caught up": nil, "it lags": unavailable}, func(w *world, first *apierrors.StatusError) {
		w.deployed()
		secrets := w.client().clients.CoreV1().Secrets(releaseNamespace)
		w.refusals["LIST Secret"] = []*apierrors.StatusError{first, nil}
		w.equal("revisions", len(must(newHistory(w.ctx, secrets, releaseName, "1").revisions())), 1)
	})
}
