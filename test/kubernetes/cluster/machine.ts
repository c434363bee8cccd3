/** Starts the cluster's only machine: containerd, the kubelet, kube-proxy and CoreDNS. */
import assert from "node:assert/strict";
import { accessSync, constants, mkdirSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import { create, kubectl, run, waitFor } from "../commands.ts";
import { startDevicePlugin } from "./device-plugin.ts";
import { PAUSE_IMAGE, importImages } from "./images.ts";
import { NODE_ADDRESS, POD_NETWORK, startService, writeConfig } from "./services.ts";

const VOLUME_COUNT = 16;

function assertIsolation(): void {
  for (const path of ["/etc", "/proc/sys/vm/swappiness", "/sys/kernel"]) {
    assert.throws(() => accessSync(path, constants.W_OK), `the kubelet could write ${path}`);
  }
  assert.match(readFileSync("/proc/1/cmdline", "utf8"), /isolate\.sh/);
}

async function startContainerd(networkPlugins: string): Promise<void> {
  mkdirSync("cni");
  const ipam = { type: "host-local", subnet: POD_NETWORK, routes: [{ dst: "0.0.0.0/0" }] };
  writeConfig("cni/pods.conflist", {
    cniVersion: "1.0.0",
    name: "pods",
    plugins: [{ type: "ptp", ipam }],
  });
  // An AppArmor profile would stay in the host's kernel. A lower OOM score needs a capability that
  // the host may lack.
  const config = `version = 2
root = "${resolve("containerd")}"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "${PAUSE_IMAGE}"
disable_apparmor = true
restrict_oom_score_adj = true
cni = { bin_dir = "${networkPlugins}", conf_dir = "${resolve("cni")}" }`;
  startService("containerd", `--config=${writeConfig("containerd.toml", config)}`);
  await waitFor("containerd", () => run("ctr", ["version"]));
}

function startKubelet(kubeconfig: string): void {
  const config = writeConfig("kubelet.json", {
    apiVersion: "kubelet.config.k8s.io/v1beta1",
    kind: "KubeletConfiguration",
    authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
    authorization: { mode: "AlwaysAllow" },
    clusterDNS: [NODE_ADDRESS],
    clusterDomain: "cluster.local",
    resolvConf: "",
    volumePluginDir: resolve("volume-plugins"),
    protectKernelDefaults: true,
    failSwapOn: false,
    // The host's disk and memory may be full of other things.
    evictionHard: { "memory.available": "0%" },
    imageGCHighThresholdPercent: 100,
    localStorageCapacityIsolation: false,
    // A changed Secret reaches the pods within this time.
    syncFrequency: "10s",
  });
  startService(
    "kubelet",
    `--config=${config}`,
    kubeconfig,
    `--node-ip=${NODE_ADDRESS}`,
    "--oom-score-adj=0",
  );
}

function startNetworkServices(kubeconfig: string): void {
  startService(
    "kube-proxy",
    kubeconfig,
    `--cluster-cidr=${POD_NETWORK}`,
    // The table's size belongs to the host.
    "--conntrack-max-per-core=0",
    "--oom-score-adj=0",
  );
  // With the cache, names resolve as late as in most clusters, and to a pod's former address.
  const zone = `.:53 {
  bind ${NODE_ADDRESS}
  kubernetes cluster.local {
    kubeconfig ${resolve("kubeconfig")} test
  }
  cache 30
}`;
  startService("coredns", "-conf", writeConfig("Corefile", zone));
}

/** The kubelet applies a pod's fsGroup to local volumes, as to the disks of a cloud. */
async function createVolumes(): Promise<void> {
  const onNode = { key: "kubernetes.io/hostname", operator: "In", values: ["node"] };
  const volumes = Array.from({ length: VOLUME_COUNT }, (_, index) => {
    const path = resolve(`volumes/volume-${index}`);
    mkdirSync(path, { recursive: true });
    return {
      apiVersion: "v1",
      kind: "PersistentVolume",
      metadata: { name: `volume-${index}` },
      spec: {
        capacity: { storage: "100Gi" },
        accessModes: ["ReadWriteOnce"],
        local: { path },
        nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [onNode] }] } },
      },
    };
  });
  await create(...volumes);
}

export async function startMachine(networkPlugins: string, archive: string): Promise<void> {
  assertIsolation();
  const kubeconfig = `--kubeconfig=${resolve("kubeconfig")}`;
  await startContainerd(networkPlugins);
  await importImages(archive);
  startKubelet(kubeconfig);
  await waitFor("the machine", () => kubectl("wait", "node/node", "--for=condition=Ready"));
  startNetworkServices(kubeconfig);
  await startDevicePlugin();
  await createVolumes();
}
