# .gitlab-ci.yml, for tags such as 2.4.0. Allow this project in the job token permissions of your copy of Lockflight.
include:
  - component: $CI_SERVER_FQDN/bank/lockflight/lockflight@VERSION
    rules:
      - if: $CI_COMMIT_TAG
    inputs:
      repository: $CI_SERVER_URL/bank/lockflight.git
      ref: VERSION
      server: https://hub.bank.example:6443
      ca: ci/hub-ca.pem
      stack: payments
      args: >-
        release create --application payments --version $CI_COMMIT_TAG
        --chart oci://registry.bank.example/charts/payments --from-git
        --evidence reports --evidence integration-tests=integration-reports
