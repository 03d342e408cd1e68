apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: matchers.tests.lockflight.dev
spec:
  group: tests.lockflight.dev
  names: {kind: Matcher, listKind: MatcherList, plural: matchers, singular: matcher}
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            matchType:
              type: string
              enum:
              - '!='
              - =
              - =~
