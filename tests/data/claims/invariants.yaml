# What is checked of each statement in docs/invariants.md. Unless an entry names the table of pasts, the simulation does it.
#
# 1 to 16 are checked under small rules of the simulation's own, for the starts in production. Under the rules of
# `process init`, it judges the starts from integration on, the verifications, the Environment's status, `audit verify`,
# and the numbers of deployments and failures, but not the debts, the other reports, or how a change closes.
# 17 to 20 and 26 to 29 are checked under the rules of `process init`, with Helm in one cluster.
#
# For 17 and 18, the model says nothing where the manual leaves the outcome open: after Helm has failed in that
# environment, when a change is used again, when two promotions compete, when several open changes name the release of a
# promotion that names none, or for a release that was created again. Of the exceptions to 18, it plays only holds and new
# freezes. It changes neither `identities` nor `governance`.
1: who approved what, against every later edit, withdrawal, expiry, loss of a role, and use
2: each start against every "no" that stands, including the adverse events of the release. Each further component
  of a deployment to production is checked only against holds in Lockflight and rejections of its change
3: each start against the gates that have to be closed, and the debts of the change afterwards
4: the version of every action on a target, automatic ones included
5: the tests that ran, the answers that the metrics server gave, and what runs at the end, also after a rollback by
  hand
6: the time and the values between two clusters
7: the audit trail before each action, and as a whole at the end of each history in which nobody has changed a target
  by hand
8: the Environment's status and the board against the live objects of UAT and production, whenever nothing executes
  there. The pages are compared only with `--pages`, and `why` is not. A release that somebody has put there by hand
  only has to be shown as drift, after the next comparison
9: the population, the chain of custody, the overview, the number of deployments, the failure rate, and an upper limit
  for the recovery time after automatic rollbacks. The listed approvals have to be enough, and each has to stand.
  An end that can count either way may count as a failure or not. The figures are not compared after a restore that
  lost a promotion
10: each change when it closes. A standard change needs no review if nothing went wrong, and only a later verified
  release may cut its watch period short
11: the end of each history that does not play the generated process, and a rollback after some
12: ratification, review, and one more release at the end of some histories, with the settings that were drawn for
  them
13: that a back-out starts during a verification, and that the verification is never the only obstacle of an emergency
  or a rollback
14: 'each component that is uninstalled, against the plan that approvers saw, and in a back-out, against the last
  verified release. Each deployment to production that drops a storage volume: the release names it, approvers read
  it, and the change is not a standard one. The simulation has no other data, and does not check removed fields'
15: each start after a restore, against what was decided before Lockflight's own cluster was lost
16: every push, and every run of hooks
17: that a promotion has started once the model sees no obstacle, and its forecast, to five minutes, while only time
  is missing and its route is settled. Some histories end with a release on a drawn route, for which people only follow
  its next steps; it has to start within ten minutes of the time that `plan` named. In others, they follow the steps
  from a drawn state, and the model names the time
18: the same start, while an edit of a rule, the lift of a freeze, or another promotion waits for approval
19: the commands in `status.nextSteps`, and that they are needed, and displace nothing unannounced. Other messages
  are not read, and neither RBAC nor admission policies refuse anything
20: 'the reasons of the waiting promotions that name nothing deleted, and the totals of `report cadence`, before and
  after pruning. Later starts and figures are judged as if nothing had been deleted. Some histories are played twice,
  with the shortest retention and with none, with restarts: after each step, phases, gates, risks, debts, barred authors,
  and what runs have to be the same, and at the end the reports, given the archive'
21: each start in a group of two, against the obstacles of the other release; and, with invariants 17 and 18, that
  the one whose turn it is starts, and that nothing urgent waits
22: each start of an adoption against what plain Helm has deployed, and that it runs no Helm action; with the other
  invariants, its approvals and the releases after it. It has no edits of live objects
23: The table compares the objects in production with the approved plan. After a failed deployment or a repair of
  drift, they have to be as before. It has no hooks, so it does not check what a deployment runs.
24: The table orders `HelmRollback` or `Uninstall` after each deployment that has this plan, and compares the objects.
  It has no plan that destroys its own way back.
25: The table compares production before and after each fix, and checks that each environment keeps its own database.
  It does not check what the operator says about a Release from Git.
26: The simulation checks that such a rollback starts once nothing else stops it. The table expects it within five
  minutes of its approval.
27: The simulation checks each start in production against when the release was built, what it includes, one value,
  and when it was approved; and that it starts after an acceptance or a replacement. It has no Git server there, and
  does not check who is warned, or what an emergency or a rollback names.
28: The simulation checks each start against open emergencies and rollbacks, against every `train hold` and `train
  drop` that has reported success, also after a move or a faster cadence, and against replacements, removals, and
  handovers. It holds trains only with the commands, in one stack, and never slows the cadence.
29: The simulation checks each start after one rename, a removal, or a handover against the holds and freezes of the
  old name, the rejections of the same release, and the last version that ran. It moves no target, and gives no old
  name to another service.
30: The simulation checks each start against misspelled and contradictory freezes and holds, waiting edits of the
  calendar, a move that names no train, open conditions, deferrals, and holds of any change for the release, rejected
  sign-offs, submitted late fixes, incidents of what it requires, failed evidence, crashes in UAT, and a Helm test that
  found nothing to run. It has one stack, so no freeze is in a wrong namespace. It leaves open what stops a Config
  release of what production runs, and what a Config release or a late fix inherits from other changes. It lets a
  deferral end with any later decision of its author.
