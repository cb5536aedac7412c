apiVersion: v1
kind: Service
metadata:
  name: g2g
spec:
  clusterIP: None
  publishNotReadyAddresses: true # peers must be able to reach a node before it is ready
  selector: {app: g2g}
  ports:
    - {name: gossip, port: 7401}
    - {name: register, port: 7402}
    - {name: monitor, port: 7403}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: g2g
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # a pod that is not ready must not block a drain
  selector:
    matchLabels: {app: g2g}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: g2g
spec:
  serviceName: g2g
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 10 # lets peers learn a pod's new address before the next pod restarts
  selector:
    matchLabels: {app: g2g}
  template:
    metadata:
      labels: {app: g2g}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # prevents keys from becoming group-readable on each start
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: g2g
          image: IMAGE
          args: [serve, --join, "@/run/g2g/token"]
          env:
            - {name: G2G_DIR, value: /var/lib/g2g/node}
            - {name: G2G_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            # The IP address works before DNS caches expire. The name works after all pods restart at once.
            - {name: G2G_GOSSIP_ADVERTISE, value: "[$(POD_IP)]:7401,$(G2G_NAME).g2g.$(POD_NAMESPACE).svc:7401"}
            - {name: G2G_MONITOR_LISTEN, value: ":7403"}
          ports:
            - {name: gossip, containerPort: 7401}
            - {name: register, containerPort: 7402}
            - {name: monitor, containerPort: 7403}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 1Gi}
          livenessProbe:
            httpGet: {path: /healthz, port: monitor}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: monitor}
            initialDelaySeconds: 10 # also spaces out restarts on clusters that ignore minReadySeconds
            timeoutSeconds: 5
            periodSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: node, mountPath: /var/lib/g2g}
            - {name: token, mountPath: /run/g2g}
      volumes:
        - name: token # the pods that join with it hold its roles: see g2g nominate --role
          secret: {secretName: g2g-token, optional: true, defaultMode: 0440}
  volumeClaimTemplates: # Kubernetes rejects changes to this section of an existing StatefulSet
    - metadata:
        name: node
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
