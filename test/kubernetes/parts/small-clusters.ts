/** Checks clusters of one and two pods, the other ways to get /dev/kvm, and failed departures. */
import assert from "node:assert/strict";
import { POD_NETWORK } from "../cluster/services.ts";
import { done, run, waitFor } from "../commands.ts";
import { NAME, type NodeInfo, Release, toPod } from "../release.ts";

/** With the default accelerator, and the default anti-affinity. */
async function checkOnePod(): Promise<void> {
  const release = await Release.inNamespace("one", "restricted");
  const secrets = ["cluster-secret", "api-token"].map(
    (key) => `--from-literal=${key}=${key.repeat(4)}`,
  );
  await release.kubectl("create", "secret", "generic", "own", ...secrets);
  await release.apply({ replicas: 1, existingSecret: "own", kvm: { group: 977 } });
  await waitFor(
    "a cluster of one",
    async () =>
      (await release.json<{ cluster_id?: string }>(0, "cluster status")).cluster_id ?? false,
  );
  await release.shell(0, "exec 3<>/dev/kvm");
  await release.cli(0, `--server=http://127.0.0.1:7330 --token=${"api-token".repeat(4)} gc`);
  const { versions_extra, driver_detail } = await waitFor("the trial of KVM", async () => {
    const node = await release.json<NodeInfo>(0, "node info");
    return !node.driver_detail.includes("is being booted") && node;
  });
  if (versions_extra.accelerator === "kvm") {
    await release.waitForPods(1);
  } else {
    assert.match(driver_detail, /waiting for KVM/);
    await assert.rejects(release.shell(0, "busybox wget -qO- 127.0.0.1:7330/readyz"), /503/);
  }
  done("one pod without root has founded a cluster, can open /dev/kvm, and does not emulate");

  await release.kubectl("scale", `statefulset/${NAME}`, "--replicas=2");
  await waitFor("the scheduler's refusal", async () =>
    /anti-affinity/.test(JSON.stringify((await release.listPods())[1]?.status.conditions)),
  );
  done("a second pod has not been put on the same machine");

  await assert.rejects(release.apply({}), /conflict.*replicas/);
  await release.apply({ replicas: 2 });
  await release.uninstall();
  done("after kubectl has scaled, helm has refused another number");
}

async function failToLeave(release: Release): Promise<void> {
  await release.scale(1);
  const event = await release.listEvents("NodeLeaveFailed");
  assert.match(event, /templatecenter-1 is still a member.*lacks the label/);
  await release.scale(2);
  await release.waitForMembers(2);
  assert.equal(await release.checkSandbox("bound"), toPod(1));
  done("a pod whose sandbox fits nowhere has said so, paused, and returned with its memory");
}

async function changeMind(release: Release): Promise<void> {
  await release.apply({ shutdown: { moveSeconds: 3_600 } });
  await release.waitForPods(2);
  await release.kubectl("delete", "events", "--all");
  await release.kubectl("scale", `statefulset/${NAME}`, "--replicas=1");
  await waitFor("the event", async () =>
    /templatecenter-1 is waiting: .*lacks the label/.test(
      await release.listEvents("NodeLeaveDelayed"),
    ),
  );
  await release.scale(2);
  await release.waitForMembers(2);
  assert.equal(await release.checkSandbox("bound"), toPod(1));
  done("scaling up has ended a pod's attempt to leave");
}

async function cutOffApiServer(release: Release): Promise<void> {
  const rule = ["INPUT", "-s", POD_NETWORK, "-p", "tcp", "--dport", "6443", "-j", "DROP"];
  assert.equal(await release.listEvents("FailedPreStopHook"), "");
  await run("iptables", ["-I", ...rule]);
  await release.kubectl("delete", "pod", toPod(1));
  await release.waitForPods(2);
  await run("iptables", ["-D", ...rule]);
  assert.notEqual(await release.listEvents("FailedPreStopHook"), "");
  assert.equal(await release.checkSandbox("bound"), toPod(1));
  done("a pod that cannot reach the API server has paused and resumed");
}

async function reinstall(release: Release): Promise<void> {
  const token = await release.readSecret("api-token");
  await release.uninstall();
  await release.enforce("privileged");
  await release.kubectl(
    "create",
    "secret",
    "tls",
    "tls",
    "--cert=certificate.pem",
    "--key=key.pem",
  );
  await release.apply({
    kvm: { mode: "privileged" },
    config: {
      accelerator: "emulation",
      tls_cert_file: "/tls/tls.crt",
      tls_key_file: "/tls/tls.key",
    },
    extraVolumes: [{ name: "tls", secret: { secretName: "tls" } }],
    extraVolumeMounts: [{ name: "tls", mountPath: "/tls" }],
  });
  await release.waitForPods(2);
  await release.waitForMembers(2);
  assert.equal(await release.readSecret("api-token"), token);
  assert.equal(await release.checkSandbox("bound"), toPod(1));
  const { pid } = await release.json<{ pid: number }>(1, "sandbox info bound");
  const status = await release.shell(1, `cat /proc/${pid}/status`);
  assert.match(status, /^Uid:\s+733\b[^]*^Groups:.*\b977\b[^]*^CapEff:\s+0+$/m);
  done("a new installation with privileged pods and TLS has the token, the members and the memory");
}

async function foundBesideVolume(release: Release): Promise<void> {
  const readStatus = () =>
    release.json<{ clustered: boolean; waiting_for?: string }>(0, "cluster status");
  await release.scale(0);
  await release.kubectl("delete", "pvc", `data-${toPod(0)}`);
  await release.kubectl("scale", `statefulset/${NAME}`, "--replicas=1");
  await waitFor("the wait for the second pod", async () => {
    const { clustered, waiting_for } = await readStatus();
    return !clustered && waiting_for?.includes(`${toPod(1)}.${NAME}-members`);
  });
  await release.kubectl("delete", "pvc", `data-${toPod(1)}`);
  await waitFor("a new cluster", async () => (await readStatus()).clustered);
  done("an empty pod has founded no cluster until the other pod's volume was deleted");
}

async function checkTwoPods(): Promise<void> {
  const release = await Release.inNamespace("two", "restricted");
  await release.apply({
    replicas: 2,
    kvm: { mode: "emulation" },
    antiAffinity: "none",
    extraEnv: [{ name: "TEMPLATECENTER_NODE_LABELS", value: "pod=$(POD_NAME)" }],
    shutdown: { moveSeconds: 15 },
  });
  await release.waitForPods(2);
  await release.waitForMembers(2);
  await release.createTemplate();
  await release.startSandbox(1, "bound", `--node-label=pod=${toPod(1)}`);
  done("two pods without root have formed a cluster, and run a sandbox");

  await failToLeave(release);
  await changeMind(release);
  await cutOffApiServer(release);
  await reinstall(release);
  await foundBesideVolume(release);
  await release.uninstall();
}

export async function checkSmallClusters(): Promise<void> {
  await checkOnePod();
  await checkTwoPods();
}
