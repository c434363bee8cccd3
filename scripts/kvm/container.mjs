// Runs the repository's compose file under docker, and its image with the settings of pods. Runs
// inside the emulated host (see kvm.mjs).
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { chmodSync, chownSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import * as host from "./host.mjs";

const { callApi, done, output, waitFor } = host;
const compose = (...args) => output("docker", "compose", "--profile=cluster", ...args);
const inFirst = async (...args) => (await compose("exec", "-T", "first", ...args)).trim();
const shell = (script) => inFirst("templatecenter", "exec", "box", "sh", "-c", script);

const KVM_GROUP = 977;
const FS_GROUP = 2000;
/** This host is slow, and has one processor. */
const environment = {
  TEMPLATECENTER_KVM_TRIAL_TIMEOUT: "300s",
  TEMPLATECENTER_SESSION_TERM: "120",
  TEMPLATECENTER_SANDBOX_POOL_SIZE: "0",
};

async function startEngine() {
  // As on hosts that give the device to a group.
  chownSync("/dev/kvm", 0, KVM_GROUP);
  chmodSync("/dev/kvm", 0o660);
  await output("mount", "-t", "cgroup2", "cgroup2", "/sys/fs/cgroup");
  spawn("dockerd", ["--log-level=error"], { stdio: "inherit" }).unref();
  await waitFor("dockerd", () => output("docker", "version").catch(() => false));
  process.chdir("/opt/container");
  await output("docker", "load", "-i", "image.tar");
  const first = { environment, volumes: ["/opt/image:/image:ro"] };
  writeFileSync(
    "compose.override.yaml",
    JSON.stringify({ services: { first, second: { environment } } }),
  );
}

const inPod = async (...args) => (await output("docker", "exec", "pod", ...args)).trim();
const getSandbox = (name) => callApi("GET", `/v1/sandboxes/${name}`);
const untilStatus = (name, status) =>
  waitFor(`${name} to be ${status}`, async () => (await getSandbox(name)).status === status);

/** Does to the volume what its file system and the kubelet do. */
async function applyFsGroup() {
  const format = "--format={{.Mountpoint}}";
  const volume = (
    await output("docker", "volume", "inspect", format, "templatecenter_first")
  ).trim();
  mkdirSync(`${volume}/lost+found`, { mode: 0o700 });
  chownSync(volume, 0, FS_GROUP);
  const script = `chgrp -R ${FS_GROUP} . && chmod -R ug+rwX . && find . -type d -exec chmod g+s {} +`;
  await output("sh", "-c", `cd "$0" && ${script}`, volume);
}

/**
 * Continues the first node as a pod would, with a token that only root and that group may read.
 * @returns the folder of the container's cgroup
 */
async function startPod(tokenGroup, options, ...command) {
  mkdirSync("/run/secret", { recursive: true });
  writeFileSync("/run/secret/token", "0".repeat(32), { mode: 0o440 });
  host.useToken("0".repeat(32));
  chownSync("/run/secret/token", 0, tokenGroup);
  const variables = { ...environment, TEMPLATECENTER_API_TOKEN_FILE: "/secret/token" };
  const id = await output(
    ...["docker", "run", "--detach", "--name=pod", "--hostname=first", "--read-only"],
    ...["--memory=480m", "--no-healthcheck", `--group-add=${FS_GROUP}`],
    ...["--publish=127.0.0.1:7330:7330", "--volume=/run/secret:/secret:ro"],
    "--volume=templatecenter_first:/var/lib/templatecenter",
    ...Object.entries(variables).map(([name, value]) => `--env=${name}=${value}`),
    ...[...options, "localhost/templatecenter", ...command],
  );
  return `/sys/fs/cgroup/docker/${id.trim()}`;
}

async function awaitBox() {
  await waitFor("the daemon", host.isReady);
  await untilStatus("box", "RUNNING");
  assert.equal(await inPod("templatecenter", "exec", "box", "cat", "/dev/shm/note"), "kept");
}

async function stopPod() {
  await output("docker", "stop", "-t", "300", "pod");
  await output("docker", "rm", "pod");
}

const readLimit = async () => (await callApi("GET", "/v1/nodes/self")).isolation.memory_limit;
const countKills = (cgroup) =>
  Number(/^oom_kill (\d+)/m.exec(readFileSync(`${cgroup}/memory.events`, "utf8"))[1]);

async function checkUnprivilegedPod() {
  const user = ["--user=733:733", `--group-add=${KVM_GROUP}`, "--cap-drop=ALL"];
  const cgroup = await startPod(FS_GROUP, [...user, "--device=/dev/kvm"]);
  writeFileSync(`${cgroup}/memory.oom.group`, "1");
  await awaitBox();
  done("a pod of user 733 has continued the sandbox with its memory");

  assert.deepEqual(await readLimit(), { bytes: 480 * 2 ** 20, is_of_host: false, kills_all: true });
  await inPod("templatecenter", "sandbox", "run", "demo", "--name=hungry", "--shm-size=330m");
  const fill = ["busybox", "dd", "if=/dev/zero", "of=/dev/shm/big", "bs=1M", "count=320"];
  await inPod("templatecenter", "exec", "-d", "hungry", ...fill);
  const readReason = async () => (await getSandbox("hungry")).pause_reason;
  assert.match(await waitFor("the pause", readReason), /memory limit of 480/);
  await inPod("templatecenter", "rm", "-f", "hungry");
  assert.equal((await getSandbox("box")).status, "RUNNING");
  assert.equal(countKills(cgroup), 0);
  await stopPod();
  done("a guest that would have ended the pod was paused");
}

async function checkPrivilegedPod() {
  const own = "/sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup)";
  const start = `echo 1 >${own}/memory.oom.group && exec tini -- templatecenter-entrypoint`;
  const options = ["--privileged", "--cgroupns=host", "--oom-score-adj=990", "--entrypoint=sh"];
  const cgroup = await startPod(0, options, "-c", start);
  await awaitBox();
  assert.equal((await readLimit()).kills_all, false);
  const { pid } = await getSandbox("box");
  const files = ["cgroup", "oom_score_adj", "status"].map((name) => `/proc/${pid}/${name}`);
  assert.match(await inPod("cat", ...files), /\/vms\/vm-.*\n1000\n[^]*^CapEff:\s+0+$/m);
  done("a privileged pod gives each VM a cgroup");

  // The daemon cannot hold back a process that is no VM.
  await assert.rejects(
    inPod("busybox", "dd", "if=/dev/zero", "of=/dev/null", "bs=600M", "count=1"),
  );
  assert.ok(countKills(cgroup) > 0);
  await waitFor("the daemon", host.isReady);
  await stopPod();
  done("the kernel's kill has not ended the privileged pod");
}

async function startFirst() {
  await compose("up", "-d", "first");
  await waitFor("the daemon", host.isReady);
  host.useToken((await inFirst("cat", "/var/lib/templatecenter/api-token")).trim());
}

async function check() {
  await startEngine();
  done("docker has loaded the image");
  await startFirst();
  assert.match(
    await inFirst("templatecenter", "daemon", "status"),
    /^status: running\nnode_id: first\n/,
  );
  assert.equal((await fetch(`${host.URL}/v1/nodes`)).status, 401);
  const image = [
    "--image=oci:/image:demo",
    "--name=demo",
    "--writable-layer-size=64m",
    "--node=first",
  ];
  await inFirst(
    "templatecenter",
    "tpl",
    "create-from-image",
    ...image,
    "--cpu=1000",
    "--memory=384",
    "--wait",
  );
  await inFirst("templatecenter", "sandbox", "run", "demo", "--name=box");
  await shell("echo kept >/dev/shm/note");
  const { versions_extra, isolation } = await callApi("GET", "/v1/nodes/self");
  assert.equal(versions_extra.accelerator, "kvm");
  assert.ok(isolation.seccomp && isolation.landlock > 0, JSON.stringify(isolation));
  const { pid } = await callApi("GET", "/v1/sandboxes/box");
  assert.match(await inFirst("cat", `/proc/${pid}/status`), /^Uid:\s+733\b[^]*^CapEff:\s+0+$/m);
  assert.match(await inFirst("node", "--version"), /^v24\./);
  done("a confined sandbox with KVM, in a container without privileges");

  await compose("down");
  await applyFsGroup();
  await checkUnprivilegedPod();
  await checkPrivilegedPod();

  await startFirst();
  process.env.JOIN_TOKEN = await inFirst("templatecenter", "cluster", "token");
  await compose("up", "-d");
  await waitFor("the second node", async () =>
    (await callApi("GET", "/v1/nodes").catch(() => undefined))?.items.some(
      ({ node_id, healthy }) => node_id === "second" && healthy,
    ),
  );
  done("the second service has joined");
}

try {
  await check();
  console.log(host.PASSED);
} catch (error) {
  console.log(error, await compose("logs", "--tail=20").catch(() => ""));
  console.log(await output("sh", "-c", "docker logs --tail=20 pod 2>&1").catch(() => ""));
}
