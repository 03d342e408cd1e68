# For kube-apiserver --authentication-config on the hub. Keep the issuers that you use, and fill in your own IDs.
# User names come from IDs: `sub` changes with every tag, and RBAC has no wildcards.
apiVersion: apiserver.config.k8s.io/v1beta1
kind: AuthenticationConfiguration
jwt:
  - issuer:
      url: https://token.actions.githubusercontent.com
      audiences: [lockflight]
    claimValidationRules:
      # Everybody on github.com can get a token with this audience.
      - expression: claims.repository_owner_id == '65'
        message: the repository belongs to another owner
      # pull_request_target and workflow_run have the ref of the default branch, but others can start them.
      - expression: claims.event_name in ['push', 'release', 'workflow_dispatch']
        message: this event may not release
      # Protect these in GitHub.
      - expression: claims.ref in ['refs/heads/main', 'refs/heads/develop'] || claims.ref.matches('^refs/(tags/v|heads/(hotfix|release)/)')
        message: this branch or tag may not release
    claimMappings:
      username: {expression: "'service-account-github-' + claims.repository_id"}
      extra:
        - {key: lockflight.dev/revision, valueExpression: claims.sha}
        - {key: lockflight.dev/started-by, valueExpression: claims.actor}
  - issuer:
      url: https://gitlab.bank.example
      audiences: [lockflight]
    claimValidationRules:
      - expression: claims.project_path.startsWith('bank/')
        message: the project belongs to another group
      - expression: claims.ref_protected == 'true' && claims.pipeline_source != 'merge_request_event'
        message: only a pipeline of a protected branch or tag may release
    claimMappings:
      username: {expression: "'service-account-gitlab-' + claims.project_id"}
      extra:
        - {key: lockflight.dev/revision, valueExpression: claims.sha}
        - {key: lockflight.dev/started-by, valueExpression: claims.user_login}
  - issuer:
      # The ID of your organization. Azure Pipelines has only this audience, and does not say who started a run.
      url: https://vstoken.dev.azure.com/00000000-0000-0000-0000-000000000000
      audiences: ["api://AzureADTokenExchange"]
    claimValidationRules:
      - expression: claims.rpo_ref in ['refs/heads/main', 'refs/heads/develop'] || claims.rpo_ref.matches('^refs/(tags/v|heads/(hotfix|release)/)')
        message: this branch or tag may not release
    claimMappings:
      username: {expression: "'service-account-azure-' + claims.prj_id + '-' + claims.def_id"}
      extra:
        - {key: lockflight.dev/revision, valueExpression: claims.rpo_ver}
  - issuer:
      # The plugin oidc-provider. The user is jenkins:URL-OF-THE-JOB, and each branch of a multibranch project is a job.
      url: https://jenkins.bank.example/oidc
      audiences: [lockflight]
    claimMappings:
      username: {claim: sub, prefix: "jenkins:"}
