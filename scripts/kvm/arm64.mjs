// Runs the demo, and an image with a pause, on arm64 with KVM. Runs inside the emulated host (see
// kvm.mjs).
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import * as host from "./host.mjs";
import { NETWORK_ENV, checkDownload } from "./network.mjs";

const { PROGRAM, callApi, done, page } = host;
const DATA = join(homedir(), "data");
Object.assign(process.env, NETWORK_ENV, {
  TEMPLATECENTER_KVM_TRIAL_TIMEOUT: "300s",
  TEMPLATECENTER_SESSION_TERM: "120",
  TEMPLATECENTER_SANDBOX_POOL_SIZE: "0",
});
const cli = (...args) => host.output(process.execPath, PROGRAM, "--data-dir", DATA, ...args);
const shell = (script) => cli("exec", "box", "busybox", "sh", "-c", script);
const post = (action, body = {}) => callApi("POST", `/v1/sandboxes/box/${action}`, body);

async function check() {
  assert.equal(process.arch, "arm64");
  execFileSync(
    process.execPath,
    ["/opt/scripts/demo.mjs", "--exit", "--driver=qemu", `--data-dir=${DATA}`],
    { stdio: "inherit" },
  );
  const trial = JSON.parse(readFileSync(join(DATA, "qemu-trial.json"), "utf8"));
  assert.equal(trial.accelerator, "kvm", trial.detail);
  done("the demo");

  await cli("daemon", "--detach");
  const { reference } = await assembleDemoImage(join(homedir(), "image"));
  await cli("run", "-d", "--name=box", "-P", reference);
  const box = await callApi("GET", "/v1/sandboxes/box");
  assert.equal(await page(box, "/cgi-bin/note?kept"), "kept");
  await post("resize", { cpus: "3", memory: "2304Mi" });
  assert.equal(await shell("echo kept >/dev/shm/note; uname -m; nproc"), "aarch64\n3\n");
  done("an image on a base snapshot, and a new size");

  const { isolation } = await callApi("GET", "/v1/nodes/self");
  assert.ok(isolation.seccomp && isolation.landlock > 0, JSON.stringify(isolation));
  // The launcher's filter, and that of the preloaded library.
  assert.match(readFileSync(`/proc/${box.pid}/status`, "utf8"), /^Seccomp_filters:\s+2$/m);
  done("confinement");
  await checkDownload("box", DATA);

  // The next daemon may not read the process, and gets the pages from QEMU's monitor.
  await cli("daemon", "stop");
  await cli("daemon", "--detach");
  for (let round = 0; round < 2; round++) {
    await post("pause");
    await post("resume");
    assert.equal(await page(box, "/cgi-bin/note"), "kept");
  }
  assert.equal(await shell("sleep 1; cat /dev/shm/note"), "kept\n");
  assert.equal(await page((await post("fork")).items[0].sandbox, "/cgi-bin/note"), "kept");
  done("two pauses and a fork");
  await host.checkManyVolumes(box.template_id, DATA);
}

try {
  await check();
  console.log(host.PASSED);
} catch (error) {
  console.log(error);
  const log = join(DATA, "daemon.log");
  if (existsSync(log)) console.log(readFileSync(log, "utf8").slice(-4_000));
}
