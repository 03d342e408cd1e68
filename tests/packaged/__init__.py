"""``make test-charts``: takes packaged charts to production and back, with the commands that people use.

Each chart gets two new embedded clusters, so that add-ons keep their fixed names. It is pushed unchanged, promoted to
Integration and production, upgraded, checked for drift, and rolled back; Secrets have to keep what plain Helm keeps.
Pods are simulated, images are empty, and webhooks are skipped, so this does not show that an application works.

Next to the archive, NAME.values.yaml has values that the chart requires, and NAME.environments.yaml what differs by
environment. NAME is the one in Chart.yaml, and every key is optional::

    integration: {namespace: istio-system}
    production: {namespace: istio-system, values: {autoscaleMin: 2}}
"""
