"""``make test-charts``: takes packaged charts to production and back, with the commands that people use.

Each chart is pushed unchanged, promoted to Integration and to production in another cluster, upgraded, checked for
drift, and rolled back. Its hooks have to run as with plain Helm, and its Secrets have to keep what plain Helm keeps.
Pods are simulated, images are empty, and webhooks are skipped, so this does not show that an application works.

Next to the archive, NAME.values.yaml has values that the chart requires, and NAME.environments.yaml what differs by
environment. NAME is the one in Chart.yaml, and every key is optional::

    integration: {namespace: istio-system}
    production: {namespace: istio-system, values: {autoscaleMin: 2}}

At the end, the fields in ``diff -f`` have to be those that the approver sees, for the later version in the subfolder
``next`` if there is one. Random ends of the names of tests are ignored. ``--only-preview`` leaves out the upgrade and
the rollback. Charts share the two clusters unless their names collide; ``--alone`` separates them.
"""
