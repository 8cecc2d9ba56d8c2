"""A real Kubernetes control plane on loopback: etcd, the API server, the controllers and the scheduler."""

import json
import os
import secrets
import ssl
import urllib.request
from typing import Any

from host import Host, run, succeeds

SERVER = "https://127.0.0.1"
CONTROLLERS = "statefulset,deployment,replicaset,job,disruption,serviceaccount,root-ca-cert-publisher,garbagecollector"


class ControlPlane:
    def __init__(self, host: Host) -> None:
        self.token = secrets.token_hex()
        (host.root / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        run("openssl", "genrsa", "-out", str(host.root / "accounts.key"), "2048")
        authority, config = str(host.root / "pki/apiserver.crt"), host.root / "kubeconfig"
        config.touch(0o600)
        config.write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": authority}}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }))
        os.environ["KUBECONFIG"] = str(config)

        def start(line: str) -> None:
            host.start(line.split()[0], line.split(), {})

        start("etcd --unsafe-no-fsync")
        start("""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=pki --secure-port=443
            --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none
            --service-cluster-ip-range=10.0.0.0/24 --token-auth-file=tokens --authorization-mode=RBAC
            --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
            --service-account-issuer=https://kubernetes.default.svc --feature-gates=PodTopologyLabelsAdmission=true
            --disable-admission-plugins=TaintNodesByCondition,StorageObjectInUseProtection""")
        host.until("the API server is ready", lambda: succeeds("kubectl", "get", "--raw=/readyz"))
        self.tls = ssl.create_default_context(cafile=authority)
        common = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0"
        # A pod waits for its claim to be bound. If the scheduler misses that event, its default is to try again only
        # after five minutes.
        start(f"kube-scheduler {common} --pod-max-in-unschedulable-pods-duration=5s")
        start(f"""kube-controller-manager {common} --root-ca-file=pki/apiserver.crt
            --controllers={CONTROLLERS},persistentvolume-binder --flex-volume-plugin-dir=plugins""")
        # A timeout shows the end of each log, and this one says why a pod has not started.
        start("kubectl get events --watch")

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Calls the core API. A path without a leading slash is within the default namespace."""
        url = f"{SERVER}/api/v1" + (path if path.startswith("/") else f"/namespaces/default/{path}")
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(url, data, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls) as answer:
            return json.load(answer)

    def add_node(self, name: str, zone: str) -> None:
        """Adds a node, and a volume that any claim can take."""
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        status = {"capacity": {"cpu": "8", "memory": "16Gi", "pods": "16"}}
        self.call("POST", "/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
        volume = {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
        self.call("POST", "/persistentvolumes", {"metadata": {"name": name}, "spec": volume})
