// Runs the repository's compose file under docker. Runs inside the emulated host (see kvm.mjs).
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { chmodSync, chownSync, writeFileSync } from "node:fs";
import * as host from "./host.mjs";

const { callApi, done, output, waitFor } = host;
const compose = (...args) => output("docker", "compose", "--profile=cluster", ...args);
const inFirst = async (...args) => (await compose("exec", "-T", "first", ...args)).trim();
const shell = (script) => inFirst("templatecenter", "exec", "box", "sh", "-c", script);

async function startEngine() {
  // As on hosts that give the device to a group.
  chownSync("/dev/kvm", 0, 977);
  chmodSync("/dev/kvm", 0o660);
  await output("mount", "-t", "cgroup2", "cgroup2", "/sys/fs/cgroup");
  spawn("dockerd", ["--log-level=error"], { stdio: "inherit" }).unref();
  await waitFor("dockerd", () => output("docker", "version").catch(() => false));
  process.chdir("/opt/container");
  await output("docker", "load", "-i", "image.tar");
  // This host is slow, and has one processor.
  const environment = {
    TEMPLATECENTER_KVM_TRIAL_TIMEOUT: "300s",
    TEMPLATECENTER_SESSION_TERM: "120",
    TEMPLATECENTER_SANDBOX_POOL_SIZE: "0",
  };
  const first = { environment, volumes: ["/opt/image:/image:ro"] };
  writeFileSync(
    "compose.override.yaml",
    JSON.stringify({ services: { first, second: { environment } } }),
  );
}

async function check() {
  await startEngine();
  done("docker has loaded the image");
  await compose("up", "-d", "first");
  await waitFor("the daemon", host.isReady);
  assert.match(
    await inFirst("templatecenter", "daemon", "status"),
    /^status: running\nnode_id: first\n/,
  );
  assert.equal((await fetch(`${host.URL}/v1/gc`, { method: "POST" })).status, 401);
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
    "--memory=128",
    "--wait",
  );
  await inFirst("templatecenter", "sandbox", "run", "demo", "--name=box");
  await shell("echo kept >/dev/shm/note");
  const { versions_extra, isolation } = await callApi("GET", "/v1/nodes/self");
  assert.equal(versions_extra.accelerator, "kvm");
  assert.ok(isolation.seccomp && isolation.landlock > 0, JSON.stringify(isolation));
  const { pid } = await callApi("GET", "/v1/sandboxes/box");
  assert.match(await inFirst("cat", `/proc/${pid}/status`), /^Uid:\s+733\b[^]*^CapEff:\s+0+$/m);
  done("a confined sandbox with KVM, in a container without privileges");

  await compose("down");
  await compose("up", "-d", "first");
  await waitFor("the daemon", host.isReady);
  await waitFor(
    "the sandbox",
    async () => (await callApi("GET", "/v1/sandboxes/box")).status === "RUNNING",
  );
  assert.equal(await shell("cat /dev/shm/note"), "kept");
  done("a new container has continued the sandbox with its memory");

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
}
