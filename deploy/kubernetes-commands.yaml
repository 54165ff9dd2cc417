# Lets the pods of kubernetes.yaml sell commands. docs/reference/deploy.md says what the cluster needs.
#   kubectl patch statefulset/econode --patch-file deploy/kubernetes-commands.yaml
spec:
  template:
    spec:
      hostUsers: false # Kubernetes unmasks /proc only for a pod in a user namespace
      containers:
        - name: econode
          securityContext:
            procMount: Unmasked
            seccompProfile: {type: Localhost, localhostProfile: econode/seccomp.json}
            # Leave this out on machines without AppArmor.
            appArmorProfile: {type: Localhost, localhostProfile: econode}
