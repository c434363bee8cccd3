// Takes KVM from a node that has used it, and gives it back. Runs as root inside the emulated host
// (see kvm.mjs).
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import * as host from "./host.mjs";

const { PROGRAM, callApi, done, start, waitFor } = host;
const DATA = join(homedir(), "data");
const DEVICE = { there: "/dev/kvm", away: "/dev/kvm.away" };
Object.assign(process.env, {
  TEMPLATECENTER_SESSION_TERM: "120",
  TEMPLATECENTER_SANDBOX_POOL_SIZE: "0",
  TEMPLATECENTER_STORAGE_THRESHOLDS: "100,100,100",
});
const cli = (...args) => host.output(PROGRAM, "--data-dir", DATA, ...args);
const shell = (id, script) => cli("exec", id, "busybox", "sh", "-c", script);
const get = (id) => callApi("GET", `/v1/sandboxes/${id}`);
const startDaemon = (trialTimeout) =>
  cli("daemon", "--detach", "--kvm-trial-timeout", trialTimeout);
const awaitState = (state) =>
  waitFor(`the state ${state}`, async () => {
    const metrics = await (await fetch(`${host.URL}/metrics`)).text();
    return metrics.includes(`templatecenter_accelerator{state="${state}"} 1`);
  });

async function assertWaits(reason) {
  await awaitState("waiting");
  assert.equal(await host.isReady(), false);
  await assert.rejects(start("demo", "refused"), reason);
  const { replicas } = await callApi("GET", "/v1/templates/demo");
  assert.equal(replicas[0].compat_status, "OK");
}

async function check() {
  await startDaemon("300s");
  const image = ["--image", "oci:/opt/image:demo", "--name", "demo", "--memory", "128"];
  await cli("tpl", "create-from-image", ...image, "--writable-layer-size", "1Gi", "--wait");
  await awaitState("kvm");
  const { pid } = await start("demo", "service", { restart: "always" });
  assert.match(readFileSync(`/proc/${pid}/cmdline`, "utf8"), /,pmu=off,/);
  const cpuinfo = await shell("service", "echo kept >/dev/shm/note; cat /proc/cpuinfo");
  assert.match(cpuinfo, /39 bits physical/);
  assert.doesNotMatch(cpuinfo, /arch_capabilities|perfctr_core/);
  done("a guest's processor");

  renameSync(DEVICE.there, DEVICE.away);
  await assertWaits(/waiting for KVM.*does not exist/);
  const saved = await host.snapshot("service");
  await callApi("POST", "/v1/sandboxes/service/pause");
  await assert.rejects(callApi("POST", "/v1/sandboxes/service/resume", { boot: true }), /for KVM/);
  renameSync(DEVICE.away, DEVICE.there);
  await awaitState("kvm");
  await callApi("POST", "/v1/sandboxes/service/resume", {});
  await start(saved, "copy");
  for (const id of ["service", "copy"])
    assert.equal(await shell(id, "cat /dev/shm/note"), "kept\n");
  await host.end("copy");
  done("the loss and return of /dev/kvm");

  // The device opens, and creates no VM.
  await host.output("mount", "--bind", "/dev/null", DEVICE.there);
  await assert.rejects(start("demo", "refused"));
  await assertWaits(/waiting for KVM.*QEMU ended/);
  await host.output("umount", DEVICE.there);
  await awaitState("kvm");
  done("a device that fails, and a further trial");

  await cli("daemon", "stop", "--pause");
  writeFileSync("/tmp/boot_id", `${randomUUID()}\n`);
  await host.output("mount", "--bind", "/tmp/boot_id", "/proc/sys/kernel/random/boot_id");
  await startDaemon("50ms");
  await assertWaits(/waiting for KVM.*kvm_trial_timeout/);
  await waitFor("an attempt to resume", async () => (await get("service")).restart_error);
  assert.equal((await get("service")).shutdown_pause.failures, undefined);
  await cli("daemon", "stop");
  await startDaemon("300s");
  await waitFor("the resume", async () => (await get("service")).status === "RUNNING");
  assert.equal(await shell("service", "cat /dev/shm/note"), "kept\n");
  done("a slow trial after a reboot");
}

try {
  await check();
  console.log(host.PASSED);
} catch (error) {
  console.log(error);
  const log = join(DATA, "daemon.log");
  if (existsSync(log)) console.log(readFileSync(log, "utf8").slice(-4_000));
}
