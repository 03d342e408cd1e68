message: hello
# Each kind has a CustomResourceDefinition with three versions, and each version has groups of fields.
kinds: 10
groups: 23
fields: 20
dashboards: 30
