# Rollout, BlueGreen, WorkloadRef (a Rollout with the template of a Deployment), or Flagger.
kind: Rollout
image: ""
prometheus: ""
# The steps of a Rollout after its analysis at 25 %.
laterSteps: []
# The number of a Flagger Canary's steps.
steps: 1
# Whether a Flagger Canary has a confirm-rollout webhook, which answers 404.
closedGate: false
# Whether there is a Secret for a database, and a hook that migrates it.
database: false
