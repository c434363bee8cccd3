/** Takes a cluster of three default pods with sandboxes through updates, losses and scaling. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { get } from "node:http";
import { errorText } from "../../../src/domain/index.ts";
import { NEXT_GUEST_VERSION, REPOSITORY } from "../cluster/images.ts";
import { done, run, waitFor } from "../commands.ts";
import { NAME, Release, toPod } from "../release.ts";

const ORDINALS = [0, 1, 2];
const SANDBOXES = ["zero", "one", "two"];

async function checkSandboxes(release: Release): Promise<string[]> {
  const nodes = [];
  for (const name of SANDBOXES) nodes.push(await release.checkSandbox(name));
  return nodes;
}

async function install(release: Release): Promise<void> {
  // The pods get the device, but few test hosts have a KVM that works.
  const config = { accelerator: "emulation" };
  assert.match(await release.apply({ antiAffinity: "preferred", config }), /WARNING.*emulated/);
  await release.waitForPods(3);
  await release.waitForMembers(3);
  done("three pods have formed a cluster");

  await release.createTemplate();
  for (const ordinal of ORDINALS) await release.startSandbox(ordinal, SANDBOXES[ordinal]!);
  for (const { isolation } of await release.waitForMembers(3)) {
    assert.ok(
      isolation.seccomp && isolation.landlock > 0 && !isolation.lacks_ping,
      JSON.stringify(isolation),
    );
  }
  const { pid } = await release.json<{ pid: number }>(0, "sandbox info zero");
  const status = await release.shell(0, `cat /proc/${pid}/status`);
  assert.match(status, /^Uid:\s+733\b[^]*^Groups:.*\b977\b[^]*^CapEff:\s+0+$/m);
  done("each pod has a confined sandbox with a volume");
}

async function checkServiceAndMetrics(release: Release): Promise<void> {
  const token = await release.readSecret("api-token");
  const service = `${NAME}.${release.namespace}.svc`;
  const hosts = [
    NAME,
    service,
    ...ORDINALS.map((n) => `${toPod(n)}.${NAME}-members.${release.namespace}.svc.cluster.local`),
  ];
  for (const host of hosts) {
    const exec = (secret: string) =>
      release.cli(1, `--server=http://${host}:7330 --token=${secret} exec two cat /dev/shm/note`);
    assert.equal(await exec(token), "two");
    if (host === service) await assert.rejects(exec("wrong"), /token/);
  }
  for (const { status } of await release.listPods()) {
    const url = `http://${status.podIP}:7330`;
    assert.equal((await fetch(`${url}/v1/nodes`)).status, 401);
    assert.match(
      await (await fetch(`${url}/metrics`)).text(),
      /^templatecenter_members\{.*alive.*\} 3$/m,
    );
  }
  done("one token opens the Service and each pod, and the metrics need none");
}

/** Opens new connections to the Service until the action ends, and returns the failures. */
async function probeDuring(release: Release, action: () => Promise<void>): Promise<string[]> {
  const host = await release.kubectl("get", "service", NAME, "-ojsonpath={.spec.clusterIP}");
  const failures: string[] = [];
  const probe = () =>
    get({ host, port: 7330, path: "/healthz", agent: false }, (response) => {
      if (response.resume().statusCode !== 200) failures.push(`status ${response.statusCode}`);
    }).on("error", (error) => failures.push(errorText(error)));
  const timer = setInterval(probe, 250);
  await action().finally(() => clearInterval(timer));
  return failures;
}

async function rollOut(release: Release): Promise<void> {
  const readKept = () =>
    Promise.all([release.readSecret("cluster-secret"), release.readSecret("api-token")]);
  const kept = await readKept();
  // The kubelet would add the group's rights if it went through the volume again.
  const marker = "/var/lib/templatecenter/mode-600";
  await release.shell(0, `install -m 600 /dev/null ${marker}`);
  const failures = await probeDuring(release, async () => {
    await release.apply({
      image: { repository: REPOSITORY, tag: "next" },
      config: { audit_rows: 5_000_000 },
    });
    await release.waitForPods(3);
  });
  assert.deepEqual(failures, []);
  assert.deepEqual(await checkSandboxes(release), ORDINALS.map(toPod));
  for (const { guest_image_version } of await release.waitForMembers(3)) {
    assert.equal(guest_image_version, NEXT_GUEST_VERSION);
  }
  assert.match(await release.cli(2, "config check"), /audit_rows\D+5000000/);
  assert.deepEqual(await readKept(), kept);
  assert.equal(await release.shell(0, `stat -c %a ${marker}; rm ${marker}`), "600");
  done("an update to other guest files has kept all memory, and the Service has always responded");
}

async function evict(release: Release): Promise<void> {
  const request = (ordinal: number) => {
    const name = toPod(ordinal);
    const path = `/api/v1/namespaces/${release.namespace}/pods/${name}/eviction`;
    const body = JSON.stringify({ apiVersion: "policy/v1", kind: "Eviction", metadata: { name } });
    return run("kubectl", ["create", `--raw=${path}`, "-f-"], body);
  };
  await waitFor("an eviction", () => request(2));
  await assert.rejects(request(1), /disruption budget/);
  await release.waitForPods(3);
  assert.deepEqual(await checkSandboxes(release), ORDINALS.map(toPod));
  done("only one pod could be evicted, and it has only paused");
}

async function failToRollOut(release: Release): Promise<void> {
  const starts = (await release.listStarts()).slice(0, 2);
  await release.apply({ config: { log_levle: "debug" } });
  await waitFor("the daemon's error", async () =>
    (await release.kubectl("describe", "pod", toPod(2))).includes("log_levle"),
  );
  await release.apply({ config: { log_levle: null } });
  await release.waitForPods(3);
  assert.deepEqual((await release.listStarts()).slice(0, 2), starts);
  assert.deepEqual(await checkSandboxes(release), ORDINALS.map(toPod));
  done(
    "a wrong key has stopped an update at its first pod, and the correction has kept the memory",
  );
}

async function deleteWhileStarting(release: Release): Promise<void> {
  await release.kubectl("delete", "pod", toPod(1));
  const isRunning = "--for=jsonpath={.status.phase}=Running";
  await waitFor("the container", () => release.kubectl("wait", "pod", toPod(1), isRunning));
  await release.kubectl("delete", "pod", toPod(1));
  await release.waitForPods(3);
  assert.equal(await release.checkSandbox("one"), toPod(1));
  done("a pod that was deleted during its start has kept the memory");
}

async function replaceSecrets(release: Release): Promise<void> {
  const starts = await release.listStarts();
  const stringData = { "cluster-secret": randomUUID(), "api-token": randomUUID() };
  await release.kubectl("patch", "secret", NAME, `--patch=${JSON.stringify({ stringData })}`);
  const headers = { authorization: `Bearer ${stringData["api-token"]}` };
  for (const { status } of await release.listPods()) {
    const url = `http://${status.podIP}:7330/v1/nodes`;
    await waitFor("the new token", async () => (await fetch(url, { headers })).ok);
  }
  assert.deepEqual(await release.listStarts(), starts);
  done("the pods have taken a new secret and token without a restart");
}

async function loseFirstVolume(release: Release): Promise<void> {
  const readId = async (ordinal: number) =>
    (await release.json<{ cluster_id: string }>(ordinal, "cluster status")).cluster_id;
  const id = await readId(1);
  assert.ok(id);
  await release.loseVolume(0);
  // The pod had the only copy of a sandbox.
  await waitFor("the removal", () =>
    release.cli(1, `cluster remove ${toPod(0)} --accept-data-loss`),
  );
  await release.waitForPods(3);
  await release.waitForMembers(3);
  assert.equal(await readId(0), id);
  await assert.rejects(release.cli(0, "exec zero true"));
  await waitFor("the template", () => release.cli(0, `run --rm --node=${toPod(0)} demo echo`));
  await release.startSandbox(0, "zero");
  done("the first pod has lost its volume, and taken its name back in the same cluster");
}

async function scale(release: Release): Promise<void> {
  const starts = (await release.listStarts()).slice(0, 2);
  await release.scale(2);
  await release.waitForMembers(2);
  assert.ok(!(await checkSandboxes(release)).includes(toPod(2)));
  assert.match(await release.listEvents("NodeLeft"), /templatecenter-2 is empty/);
  assert.deepEqual(await release.listStarts(), starts);
  done(
    "kubectl has scaled down: the sandbox and its volume have moved, and no other pod has restarted",
  );

  await release.scale(3);
  await release.waitForMembers(3);
  await waitFor("a move back", () => release.cli(0, `sandbox move two ${toPod(2)}`));
  done("the third pod has joined again, with its retained volume");

  await release.scale(0);
  await release.scale(3);
  await release.waitForMembers(3);
  assert.deepEqual(await checkSandboxes(release), ORDINALS.map(toPod));
  done("scaling to 0 has only paused, and the pods have found each other at new addresses");

  await release.apply({ replicas: 1, config: { log_level: "info" } }, "--force-conflicts");
  await release.waitForPods(1);
  await release.waitForMembers(1);
  assert.deepEqual(await checkSandboxes(release), [0, 0, 0].map(toPod));
  assert.equal(await release.listEvents("FailedPreStopHook"), "");
  done("helm has scaled down: two pods have left at once while the first was updated");
}

async function exhaustMemory(release: Release): Promise<void> {
  const starts = await release.listStarts();
  const fill = "busybox dd if=/dev/zero of=/dev/shm/zeros bs=1M";
  await release.cli(0, `run -d --name=large --memory=2g --shm-size=2g demo ${fill}`);
  // The sandbox continues by itself, so its record may show the pause only for a moment.
  const waitForLog = (message: string) =>
    waitFor(`"${message}"`, async () =>
      (await release.kubectl("logs", toPod(0))).includes(message),
    );
  await waitForLog("a sandbox was paused for lack of memory");
  await waitForLog("a sandbox that has waited for memory continues");
  await release.cli(0, "rm -f large");
  assert.deepEqual(await release.listStarts(), starts);
  await checkSandboxes(release);
  done("a guest was paused at the pod's limit and has continued, and the others have run on");
}

export async function checkThreePods(): Promise<void> {
  const release = await Release.inNamespace("three", "baseline");
  await install(release);
  await checkServiceAndMetrics(release);
  await rollOut(release);
  await failToRollOut(release);
  await evict(release);
  await deleteWhileStarting(release);
  await replaceSecrets(release);
  await loseFirstVolume(release);
  await scale(release);
  await exhaustMemory(release);
  await release.uninstall();
  const removed = await release.kubectl(
    "delete",
    "pvc,secret",
    `--selector=app.kubernetes.io/instance=${NAME}`,
  );
  assert.equal(removed.split("\n").length, 4, removed);
}
