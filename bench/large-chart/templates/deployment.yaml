apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels:
      app: {{ .Release.Name }}
  template:
    metadata:
      labels:
        app: {{ .Release.Name }}
    spec:
      containers:
      - name: controller
        image: registry.example/widgets/controller@sha256:{{ sha256sum .Chart.AppVersion }}
        args: [{{ quote .Values.message }}]
