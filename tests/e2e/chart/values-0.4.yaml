# The defaults of chart 0.4.0, which `helm upgrade --reuse-values` carries over.
image: {registry: '', repository: hpa-controller, tag: '', digest: '', pullPolicy: IfNotPresent}
imagePullSecrets: []
nameOverride: ''
fullnameOverride: ''
commonLabels: {}
emulatedVersion: null
featureGates: {}
horizontalPodAutoscalerSyncPeriod: null
horizontalPodAutoscalerDownscaleStabilization: null
horizontalPodAutoscalerTolerance: null
horizontalPodAutoscalerCpuInitializationPeriod: null
horizontalPodAutoscalerInitialReadinessDelay: null
algorithm: null
safeguards: null
concurrentHorizontalPodAutoscalerSyncs: 64
kubeApiQps: null
kubeApiBurst: null
scaleReads: cache
namespaces: []
shadow: false
foreignWriterSilencePeriods: null
modesConfigMap: null
statusUpdateBudget: null
minSyncPeriod: null
syncLogMib: null
shards: 1
replicaCount: 2
leaderElect: true
leaderElectLeaseDuration: null
leaderElectRenewDeadline: null
leaderElectRetryPeriod: null
leaderElectResourceName: ''
leaderElectResourceNamespace: ''
keepHistory: false
keepHistoryInterval: null
podDisruptionBudget: {enabled: true, minAvailable: null, maxUnavailable: null}
metricsSources: {}
metricsSourceOptions: {}
maxSampleAge: null
rules: {}
prometheus:
  url: ''
  queryAnnotations: true
  queryNamespaceLabel: ''
  queryMatchers: {}
  nanAsZero: false
  rules: {}
  existingRulesConfigMap: ''
  headers: {}
  auth: {existingSecret: '', tokenKey: token, username: '', passwordKey: password}
  tls: {existingSecret: '', caKey: ca.crt, clientCertificate: false}
  serviceMonitor:
    enabled: false
    interval: ''
    scrapeTimeout: ''
    additionalLabels: {}
    relabelings: []
    metricRelabelings: []
    authorization: {}
  podMonitor:
    enabled: false
    interval: ''
    scrapeTimeout: ''
    additionalLabels: {}
    relabelings: []
    metricRelabelings: []
  kubeControllerManagerJob: false
  prometheusRules:
    enabled: false
    additionalLabels: {}
    alertLabels: {}
    runbookUrlPrefix: ''
    disabled: []
    additionalRules: []
grafanaDashboard:
  enabled: false
  namespace: ''
  labels: {grafana_dashboard: '1'}
  annotations: {}
metrics: {port: 8080, secure: false, tlsSecretName: ''}
health: {port: 8081}
service:
  annotations: {}
logLevel: info
logFormat: json
metricsApi:
  enabled: false
  custom: null
  external: null
  createApiServices: true
  port: 6443
  tls:
    secretName: ''
    caBundle: ''
    certManager:
      enabled: false
      issuerRef: {}
resources:
  requests: {cpu: 250m, memory: 320Mi}
  limits: {memory: 1Gi}
startupProbe:
  httpGet: {path: /livez, port: health}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 150
livenessProbe:
  httpGet: {path: /livez, port: health}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: health}
  periodSeconds: 10
  timeoutSeconds: 5
priorityClassName: system-cluster-critical
nodeSelector: {}
tolerations: []
tolerateControlPlane: false
affinity: {}
topologySpreadConstraints: []
hostNetwork: false
dnsPolicy: ''
dnsConfig: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
podAnnotations: {}
podLabels: {}
terminationGracePeriodSeconds: 50
revisionHistoryLimit: 3
initContainers: []
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraObjects: []
serviceAccount:
  create: true
  name: ''
  annotations: {}
rbac:
  create: true
  additionalRules: []
flowSchema: {create: true}
networkPolicy:
  enabled: false
  apiServerCidrs: []
  apiServerPorts: [443, 6443]
  metricsFrom: []
  healthFrom: []
  additionalEgress: []
  additionalIngress: []
