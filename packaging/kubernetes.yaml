# Three open nodes, each a broker and a controller. Set the image and the sizes first.
# The chart in helm/ adds the services, TLS and logins. docs/operating/kubernetes.md explains it.
#
#   kubectl apply -f packaging/kubernetes.yaml
#   kubectl exec headwater-0 -- /headwater cluster health --wait
#
# Clients connect to headwater.NAMESPACE.svc:9092. The ports are unauthenticated, so the NetworkPolicy admits only this
# namespace's pods with the label headwater/client=true, or headwater/metrics=true for port 9404. It needs a network
# plug-in that enforces policies.
# Each pod is a voter. Put further brokers in a second StatefulSet with other ids, and label them headwater/node=true.
# Check `cluster health` before each change, because a rollout ignores pods that are down.
# Your own Services for the Kafka port need publishNotReadyAddresses, because with slow disks all nodes can be unready while
# they still serve.
apiVersion: v1
kind: Service
metadata:
  name: headwater
spec:
  clusterIP: None
  # The nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: headwater}
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9404}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: headwater
spec:
  podSelector:
    matchLabels: {app: headwater}
  policyTypes: [Ingress]
  # To admit another namespace, add a peer such as
  #   - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}
  ingress:
    - from:
        - podSelector: {matchLabels: {app: headwater}}
        - podSelector: {matchLabels: {headwater/node: "true"}}
    - from:
        - podSelector: {matchLabels: {headwater/client: "true"}}
      ports: [{port: 9092}]
    - from:
        - podSelector: {matchLabels: {headwater/metrics: "true"}}
      ports: [{port: 9404}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: headwater
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: headwater}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: headwater
spec:
  serviceName: headwater
  replicas: 3
  # The first start needs all three nodes.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: headwater}
  template:
    metadata:
      labels: {app: headwater}
    spec:
      # The broker would take variables such as KAFKA_PORT for settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      # Remove this rule to try the cluster on one machine.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: headwater}
      containers:
        - name: headwater
          image: registry.example/headwater:0.1.5
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: DOMAIN
              value: headwater.$(NAMESPACE).svc
            - name: HEADWATER_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: HEADWATER_PROCESS_ROLES
              value: broker,controller
            - name: HEADWATER_LISTENERS
              value: PLAINTEXT://:9092,CONTROLLER://:9093
            - name: HEADWATER_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD).$(DOMAIN):9092,CONTROLLER://$(POD).$(DOMAIN):9093
            - name: HEADWATER_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: HEADWATER_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: headwater-0.$(DOMAIN):9093,headwater-1.$(DOMAIN):9093,headwater-2.$(DOMAIN):9093
            - name: HEADWATER_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE
              value: "true"
            - name: HEADWATER_LOG_DIRS
              value: /data/logs
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          # A node that waits for others or catches up is alive, and a restart would not help it.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          # A memory limit would also bound the page cache.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
