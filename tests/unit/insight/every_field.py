"""Rules in which every field is set, and a way to change each field alone."""

import re
from enum import Enum
from typing import Literal, get_args, get_origin

import yaml
from pydantic import BaseModel, ValidationError

from lockflight.api.models import RULE_MODELS

SPECS = yaml.safe_load("""
Environment:
  tier: Production
  promotesFrom: [uat, staging]
  require: Any
  soak: 24h
  soakMetrics:
  - &check
    name: errors
    server: main
    query: sum(errors)
    threshold:
      {min: 1, max: 5, relative: {maxIncreasePercent: 10, maxDecreasePercent: 20, tolerance: 1, window: 10m}}
    interval: 2m
    initialDelay: 3m
    allowedFailures: 1
    outageTimeout: 20m
  watch: {duration: 1h, metrics: [*check]}
  target:
    namespace: "{application}-live"
    namespaces: {invoices: billing-live}
    cluster: east
    clusters: [east, west]
    pauseBetweenClusters: 1h
    clusterResources: [clusterroles.rbac.authorization.k8s.io]
    furtherNamespaces: [{name: kube-system, resources: [configmaps]}]
    wildcardRoles: [ClusterRole/operator]
  url: https://shop.example
  entry:
    branches: [main]
    fixBranches: [hotfix/*]
    bought:
    - application: db
      charts: [oci://vendor.example/db]
      images: [vendor.example/db]
      scan: {failOn: High, maxAge: 7d}
      evidence: [licenses]
      verification: [pen-test]
    taggedOnly: true
    evidence: [performance]
    waivable: [performance]
    signed: [unit-tests]
    trust:
      keys:
      - name: ci
        pem: "-----BEGIN PUBLIC KEY-----\\nA1AA\\n-----END PUBLIC KEY-----"
        types: [unit-tests]
        notAfter: "2028-01-01T00:00:00Z"
      sigstore:
        trustedRoot: "{}"
        identities:
        - issuer: https://issuer.example
          subject: release.yaml
          types: [unit-tests]
          name: pipeline
          root: public
          repository: https://git.example/shop
    images: {require: Digest, local: ["registry.example/proxy:1"], registries: [registry.example]}
    artifacts: [{match: registry.example/shop, signers: [ci], signature: true, provenance: true, sbom: true}]
    scan: {failOn: High, maxAge: 7d}
    requireWindow: true
    repositories: [https://git.example/bank/shop]
    reviews:
      count: 2
      exempt: [renovate]
      branches: [next]
      acceptSuggestions: true
      versionFiles: [VERSION]
      startingCommits: [{application: shop, commit: "1111111111111111111111111111111111111111"}]
  calendarRef: {name: releases}
  changeControl:
    standard: {catalog: &two [{role: cab, count: 2}], suspendAfterFailures: 2}
    normal: {approvals: *two, highRisk: [{role: risk, count: 3}], validFor: 48h, validForTrain: true}
    emergency:
      approvals: *two
      severities: [Sev1]
      bypass: [Order]
      orderDownTo: SystemTest
      ratify: {approvals: *two, within: 24h}
      reviewWithin: 48h
    draft: true
    attempts: 3
    relays: ["system:serviceaccount:itsm:relay"]
    changeSystemRef: {name: itsm}
    independence: Function
  exit:
    verification:
    - {name: smoke, helmTest: {timeout: 4m, attempts: 2, ignoreFailure: false}}
    - {name: load, job: {timeout: 4m, attempts: 2, ignoreFailure: false, template: {spec: {template: {image: k6}}}}}
    - {name: audit, external: {role: security, timeout: 24h, protectedFor: 2h}}
    - name: healthy
      metrics:
        server: main
        query: sum(errors)
        threshold:
          {min: 1, max: 5, relative: {maxIncreasePercent: 10, maxDecreasePercent: 20, tolerance: 1, window: 10m}}
        interval: 2m
        initialDelay: 3m
        allowedFailures: 1
        outageTimeout: 20m
        count: 4
    signOffs: *two
  values: {replicas: 2}
  applications:
    shop:
      values: {replicas: 3}
      valuesFrom: [{kind: Secret, name: database, key: password, targetPath: database.password}]
      hold: {reason: Migration, future: true}
  valuesFrom: [{kind: Secret, name: settings, key: token, targetPath: token}]
  clusters:
    east:
      values: {region: eu}
      valuesFrom: [{kind: Secret, name: eu, key: token, targetPath: token}]
      applications:
        shop:
          values: {replicas: 5}
          valuesFrom: [{kind: Secret, name: eu-database, key: password, targetPath: database.password}]
  data: {allowed: [Synthetic]}
  drift:
    mode: Correct
    interval: 10m
    ignore: [/spec/replicas]
    additions:
      variables: [DD_HOST]
      volumes: [agent]
      tokenVolumes: [token]
      mounts: [/mnt/agent]
      securityContext: [fsGroup]
      pullSecrets: [mirror]
      annotations: [agent]
      managers: [injector]
  access: [{level: View, purpose: Operations, subjects: [{kind: ServiceAccount, name: sre, namespace: tools}]}]
  programs: [{namespace: monitoring, name: agent}]
  onFailure: Hold
  governance: {approvals: *two}
  autoPromote: true
  autoRetries: 1
  hold: {reason: Audit}
  retired: false
  timeout: 15m
  canary: {role: sre, resumeWithin: 2h}
  helm: {unknownFields: Ignore, noWaitFor: [Deployment/worker]}
  deployer:
    <<: &tool
      type: ArgoCD
      repository: oci://registry.example/rendered
      namespace: apps
      url: https://argo.example/apps
      runsIn: hub
      destination: east
      controlPlaneNamespace: argocd
    clusters: [{<<: *tool, name: west}]
  routes: {enabled: [Standard], replacementApprovals: *two, testBeforeApproval: true, automatic: true}
ReleaseCalendar:
- &calendar
  timeZone: Europe/Berlin
  sprint: {start: "2026-11-02", length: 2w}
  train:
    {sprints: 2, name: "R{year}.{number}", cutOff: -3bd 17:00, candidate: +0bd 09:00, production: +1bd 09:00,
     productionFor: 2bd}
  movedTrains:
  - name: R2027.02
    cutOff: "2027-02-16T17:00:00"
    candidate: "2027-02-22T09:00:00"
    production: "2027-02-24T09:00:00"
    reason: Fair
  holidays: {country: DE, subdivision: BY, dates: ["2027-12-24"]}
  cab:
    meetings: [{name: weekly, rrule: FREQ=WEEKLY;INTERVAL=2;BYDAY=TH, at: "14:00", submitBy: -2bd 12:00}]
    minLeadTime: {Normal: 3bd}
    exemptRollbacks: true
  changeWindows: [{name: day, types: [Standard], rrule: FREQ=DAILY;BYHOUR=8, duration: 6h, onHolidays: Closed}]
  criticalDates:
  - name: year-end
    date: 12-30
    freeze: {before: 2d, after: 2bd}
    tiers: [Production]
    exempt: &exempt {changeTypes: [Emergency], hotfixes: true}
    override: &override {approvals: *two, emergency: *two}
  hotfix: {tiers: [UAT, Production], approvals: *two, backMergeWithin: 48h}
- {timeZone: UTC, sprint: {start: "2026-11-02"}, train: {every: Month}}
FreezeWindow:
- reason: Audit
  timeZone: UTC
  start: "2027-03-01T00:00:00"
  end: "2027-03-04T00:00:00"
  environments: &selector {tiers: [Production], names: [production]}
  applications: [shop]
  futureNames: [shop]
  exempt: *exempt
  override: *override
  onRunning: Abort
- reason: Month end
  timeZone: UTC
  start: "2027-01-01T00:00:00"
  recurrence: {rrule: FREQ=MONTHLY;BYDAY=-1FR, duration: 24h}
  lift: {reason: Not needed}
- {reason: No go, timeZone: UTC, start: "2027-02-23T09:00:00", train: {name: "2027.02", excluded: [shop], drop: true}}
StandardChange:
  title: Patch
  pattern:
    {applications: [shop], environments: [production], versionBump: Minor, mayChange: [/image], kinds: [Deployment],
     maxRisk: Medium}
  securityImpact: None
  maxUses: 10
  validUntil: "2027-06-20"
ChangeSystem:
  type: ServiceNow
  url: https://itsm.example
  secretRef: {name: login}
  serviceNow:
    standardTemplate: "11111111111111111111111111111111"
    changeModels: &models
      standard: "11111111111111111111111111111111"
      normal: "11111111111111111111111111111111"
      emergency: "11111111111111111111111111111111"
    blackouts: {names: [Year end], timeZone: UTC, environments: *selector, exempt: *exempt, override: *override}
    risks: {low: "4", medium: "3", high: "2"}
  jira:
    serviceDeskId: "1"
    requestTypeId: "2"
    requestTypes: *models
    apiUrl: https://api.example
    standardTransition: Ready
    internalPlan: true
  fields: {type: a, risk: b, start: c, end: d, rollbackPlan: e, correlation: f, hold: g}
  extraFields: {group: platform}
  states:
    {open: [a], ready: [b], implementing: [c], onHold: [d], done: [e], failed: [f], rejected: [g], canceled: [h],
     draft: [a]}
  roles: [{group: Board, role: cab}]
  defaultRole: owner
  people: [{account: alice, person: alice@bank.example}]
  members: [{role: cab, groups: [Board], accounts: [bob]}]
  pagesUrl: https://lockflight.example
""")

MODELS = {model.__name__: model for model in RULE_MODELS}


def spec_model(kind):
    return MODELS[kind].model_fields["spec"].annotation


def examples(kind):
    return SPECS[kind] if isinstance(SPECS[kind], list) else [SPECS[kind]]


def _parts(annotation):
    yield annotation
    for argument in get_args(annotation):
        yield from _parts(argument)


def fields(model, path=()):
    """The path of each field that has no fields itself, with its annotation. ``*`` stands for each entry."""
    for info in model.model_fields.values():
        parts = list(_parts(info.annotation))
        inner = next((each for each in parts if isinstance(each, type) and issubclass(each, BaseModel)), None)
        has_entries = any(get_origin(each) in (tuple, dict) for each in parts)
        if inner is None:
            yield (*path, info.alias), info.annotation
        else:
            yield from fields(inner, (*path, info.alias, *(["*"] if has_entries else [])))


def choices(annotation):
    """The values of a field that has a fixed set of them."""
    for part in _parts(annotation):
        is_enum = isinstance(part, type) and issubclass(part, Enum)
        yield from map(str, part if is_enum else get_args(part) if get_origin(part) is Literal else ())


def _others(value, annotation):
    """Other values for a field, of which some may be invalid."""
    if isinstance(value, bool):
        yield not value
    elif isinstance(value, int | float):
        yield value + 1
    elif isinstance(value, list):
        yield from ([other, *value[1:]] for other in _others(value[0], annotation))
    elif isinstance(value, dict):
        key = next(iter(value))
        yield from ({**value, key: other} for other in _others(value[key], annotation))
    else:
        yield from choices(annotation)
        yield re.sub(r"[0-8](?=\D*$)", lambda digit: str(int(digit[0]) + 1), value)
        yield from (f"{value}x", f"{value[:-1]}X", f"x{value}")


def _edits(content, path, annotation):
    if not path:
        yield from (other for other in _others(content, annotation) if other != content)
    elif isinstance(content, list):
        for index, entry in enumerate(content):
            yield from ([*content[:index], each, *content[index + 1 :]] for each in _edits(entry, path[1:], annotation))
    else:
        for key in content if path[0] == "*" else content.keys() & {path[0]}:
            yield from ({**content, key: each} for each in _edits(content[key], path[1:], annotation))


def edits_of(kind, path, annotation):
    """Examples that have the field, each with a valid copy in which only that field differs."""
    for example in examples(kind):
        for edited in _edits(example, path, annotation):
            try:
                spec_model(kind).model_validate(edited)
            except ValidationError:
                continue
            yield example, edited
