{{- $name := include "ringleader.name" . }}
{{- $zone := include "ringleader.zoneSource" . }}
{{- $config := printf "--config=/etc/ringleader/%s/node.toml" (eq $zone "node" | ternary "zoned" "config") }}
{{- $labels := set (include "ringleader.selector" . | fromYaml) "app.kubernetes.io/component" "node" | toJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "ringleader.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # No node is ready without a majority, so they start together. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        checksum/config: {{ include (print .Template.BasePath "/config.yaml") . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zones.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{ $labels }}
      affinity:
        podAntiAffinity:
          {{- $term := printf "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: %s}}" $labels }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ $term }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ $term }}
          {{- end }}
      {{- include "ringleader.pod" . | nindent 6 }}
      {{- with (.Values.encryption).existingSecret }}
        - name: encryption
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
      {{- end }}
      {{- if eq $zone "node" }}
        - name: zoned
          emptyDir: {}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
      initContainers:
        # Copies the configuration, with the zone of the Kubernetes node in front.
        - name: zone
          command:
            - sh
            - -ec
            - |
              sed 's/^/Authorization: Bearer /' /etc/ringleader/token/token |
                curl --fail --silent --show-error --max-time 30 --header @- --cacert /etc/ringleader/token/ca.crt \
                  --output /etc/ringleader/zoned/host.json "https://kubernetes.default.svc/api/v1/nodes/$NODE_NAME"
              jq -r '.metadata.labels["topology.kubernetes.io/zone"] | select(length > 0) | "zone = " + tojson' \
                /etc/ringleader/zoned/host.json > /etc/ringleader/zoned/node.toml
              cat /etc/ringleader/config/node.toml >> /etc/ringleader/zoned/node.toml
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          resources: {{ toJson .Values.resources }}
          {{- include "ringleader.container" . | nindent 10 }}
            - {name: zoned, mountPath: /etc/ringleader/zoned}
            - {name: token, mountPath: /etc/ringleader/token, readOnly: true}
      {{- end }}
      containers:
        - name: ringleader
          # A pod with the annotation repairs its store at its next start, once for each value. Flags in the value are passed on.
          command:
            - tini
            - -g
            - --
            - sh
            - -efc
            - |
              done=/var/lib/ringleader/last-repair
              if [ -n "$REPAIR" ] && [ "`cat $done 2>/dev/null`" != "$POD_UID $REPAIR" ]; then
                case $REPAIR in -*) flags=$REPAIR ;; *) flags= ;; esac
                case $flags in --keep-store*|--use-store*) command=recover ;; *) command=repair ;; esac
                ringleader $command {{ $config }} $flags
                printf %s "$POD_UID $REPAIR" > $done
              fi
              exec ringleader serve {{ $config }}
          ports:
            - {name: api, containerPort: 8000}
            - {name: peer, containerPort: 7000}
          {{- include "ringleader.probes" . | nindent 10 }}
          {{- include "ringleader.nodeContainer" . | nindent 10 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "ringleader.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
