# azure-pipelines.yml, for an agent on which lockflight is installed.
trigger:
  tags:
    include: ["v*"]
pool: bank-linux
steps:
  - checkout: self
    fetchDepth: 0
    # For a tag, --from-git may have to fetch the branches.
    persistCredentials: true
  - bash: |
      set -eu
      lockflight -n payments ci login --server https://hub.bank.example:6443 --ca ci/hub-ca.pem
      lockflight release create --application payments --version "${BUILD_SOURCEBRANCHNAME#v}" \
        --chart oci://registry.bank.example/charts/payments --from-git \
        --evidence reports --evidence integration-tests=integration-reports
    env:
      SYSTEM_ACCESSTOKEN: $(System.AccessToken)
      KUBECONFIG: $(Agent.TempDirectory)/kubeconfig
