# In the hub, the service account of the TaskRun is the login. Clone all history into the workspace first.
apiVersion: tekton.dev/v1
kind: Task
metadata:
  name: lockflight-release
spec:
  params:
    - name: version
  workspaces:
    - name: source
  steps:
    - name: release
      image: registry.bank.example/lockflight:VERSION
      workingDir: $(workspaces.source.path)
      command: [lockflight]
      args:
        - --namespace=payments
        - release
        - create
        - --application=payments
        - --version=$(params.version)
        - --chart=oci://registry.bank.example/charts/payments
        - --from-git
        - --evidence=reports
        - --evidence=integration-tests=integration-reports
