/** Starts etcd, the API server with RBAC, the controllers and the scheduler. */
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { kubectl, run, waitFor } from "../commands.ts";
import { NODE_ADDRESS, SERVICE_NETWORK, startService, writeConfig } from "./services.ts";

const SERVER = `https://${NODE_ADDRESS}:6443`;
const token = randomUUID();

/** There is no default route, so nothing leaves this network namespace. */
async function createNetwork(): Promise<void> {
  const commands = [
    "link set lo up",
    "link add node type bridge",
    `address add ${NODE_ADDRESS}/32 dev node`,
    "link set node up",
    `route add ${SERVICE_NETWORK} dev node`,
  ];
  await run("ip", ["-batch", "-"], commands.join("\n"));
}

/** One key serves TLS and signs the pods' tokens. All components are the administrator. */
async function createCredentials(): Promise<void> {
  await run("openssl", [
    ..."req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=kubernetes".split(" "),
    ...["-keyout", "key.pem", "-out", "certificate.pem"],
    ...["-addext", `subjectAltName=IP:${NODE_ADDRESS},IP:10.96.0.1`],
  ]);
  writeConfig("tokens.csv", `${token},admin,admin,system:masters\n`);
  process.env["KUBECONFIG"] = writeConfig("kubeconfig", {
    apiVersion: "v1",
    kind: "Config",
    clusters: [
      {
        name: "test",
        cluster: {
          server: SERVER,
          "certificate-authority-data": readFileSync("certificate.pem", "base64"),
        },
      },
    ],
    users: [{ name: "admin", user: { token } }],
    contexts: [{ name: "test", context: { cluster: "test", user: "admin" } }],
    "current-context": "test",
  });
}

export async function startControlPlane(): Promise<void> {
  await createNetwork();
  await createCredentials();
  startService("etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--log-level=warn");
  startService(
    "kube-apiserver",
    "--etcd-servers=http://127.0.0.1:2379",
    `--advertise-address=${NODE_ADDRESS}`,
    `--service-cluster-ip-range=${SERVICE_NETWORK}`,
    "--tls-cert-file=certificate.pem",
    "--tls-private-key-file=key.pem",
    "--token-auth-file=tokens.csv",
    "--authorization-mode=RBAC",
    "--service-account-issuer=https://kubernetes.default.svc",
    "--service-account-key-file=key.pem",
    "--service-account-signing-key-file=key.pem",
    "--kubelet-preferred-address-types=InternalIP",
    "--allow-privileged",
  );
  await waitFor("the API server", () => kubectl("get", "--raw=/readyz"));
  const common = [
    `--kubeconfig=${resolve("kubeconfig")}`,
    "--leader-elect=false",
    "--secure-port=0",
  ];
  // A pod whose claim is bound during its scheduling may otherwise wait for five minutes.
  startService("kube-scheduler", ...common, "--pod-max-in-unschedulable-pods-duration=10s");
  startService(
    "kube-controller-manager",
    ...common,
    "--root-ca-file=certificate.pem",
    "--service-account-private-key-file=key.pem",
    `--flex-volume-plugin-dir=${resolve("volume-plugins")}`,
    // The machine must not count as lost while the host is busy.
    "--node-monitor-grace-period=10m",
  );
  await waitFor("the controllers", () => kubectl("get", "serviceaccount/default"));
}
