apiVersion: v1
kind: ServiceAccount
metadata: {name: reports}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: pawl}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch, watch, list, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: reports-pawl}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: pawl}
subjects:
  - {kind: ServiceAccount, name: reports}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reports}
spec:
  replicas: 3
  selector:
    matchLabels: {app: reports}
  template:
    metadata:
      labels: {app: reports}
    spec:
      serviceAccountName: reports
      containers:
        - name: reports
          image: reports:1 # built from main.go
