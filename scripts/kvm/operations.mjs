// Uses every operation of the QEMU driver with KVM through the product's CLI and API. Runs inside
// the emulated host (see kvm.mjs).
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createWriteStream, existsSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import * as host from "./host.mjs";
import { NETWORK_ENV, checkDownload } from "./network.mjs";

const { PROGRAM, callApi, done, end, page, snapshot, start } = host;
const DATA = join(homedir(), "data");
/** @type {import("node:child_process").ChildProcess} */
let daemon;

const cli = (...args) => host.output(PROGRAM, ...args, "--data-dir", DATA);

async function startDaemon() {
  const args = ["daemon", "--data-dir", DATA, "--driver", "qemu", "--kvm-trial-timeout", "300s"];
  args.push("--storage-thresholds", "100,100,100", "--session-term", "120");
  // The part `bench` has the warm pool, whose guests would take the only processor here.
  args.push("--sandbox-pool-size", "0");
  daemon = spawn(PROGRAM, args, {
    env: { ...process.env, ...NETWORK_ENV },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const log = createWriteStream("/tmp/daemon.log", { flags: "a" });
  for (const stream of [daemon.stdout, daemon.stderr]) stream.pipe(log, { end: false });
  await host.waitFor("the daemon", () => {
    assert.equal(daemon.exitCode, null, "the daemon has ended");
    return host.isReady();
  });
}

async function stopDaemon() {
  const ended = new Promise((resolve) => daemon.once("exit", resolve));
  daemon.kill("SIGTERM");
  assert.equal(await ended, 0);
}

async function operations() {
  console.log(await cli("guest", "install"));
  done("guest install took the host's own kernel");

  await startDaemon();
  const image = [
    "--image",
    "oci:/opt/image:demo",
    "--name",
    "demo",
    "--writable-layer-size",
    "1Gi",
  ];
  const probe = ["--expose-port", "8080", "--probe", "8080", "--probe-path", "/health"];
  await cli("tpl", "create-from-image", ...image, ...probe, "--memory", "128", "--wait");
  const trial = JSON.parse(readFileSync(join(DATA, "qemu-trial.json"), "utf8"));
  assert.equal(trial.accelerator, "kvm", trial.detail);
  const template = await callApi("GET", "/v1/templates/demo");
  assert.equal(template.status, "READY");
  const { template_id: id } = template;
  done("boot");

  const first = await start(id, "sb-first");
  assert.equal(await page(first, "/"), "hello from a sandbox");
  const second = await start(id, "sb-second");
  const [one, two] = [await page(first, "/cgi-bin/random"), await page(second, "/cgi-bin/random")];
  assert.notEqual(one.split("\n")[0], two.split("\n")[0]);
  await end("sb-second");
  done("restore, twice, with different random numbers");
  await checkDownload("sb-first", DATA);
  host.assertNoRefusedCalls(DATA);

  assert.equal(await page(first, "/cgi-bin/note?one"), "one");
  const before = await snapshot("sb-first");
  assert.equal(await page(first, "/cgi-bin/note?two"), "two");
  await callApi("POST", "/v1/sandboxes/sb-first/rollback", { snapshot_id: before });
  assert.equal(await page(first, "/cgi-bin/note"), "one");
  done("live snapshot and rollback");

  const nap = await start(id, "sb-nap", { sleep_after_s: 2 });
  const shell = (script) =>
    host.output(PROGRAM, "--data-dir", DATA, "sandbox", "exec", "sb-nap", "--", "sh", "-c", script);
  const describe = () => callApi("GET", "/v1/sandboxes/sb-nap");
  assert.equal(await page(nap, "/cgi-bin/note?kept"), "kept");
  await host.waitFor("its sleep", async () => (await describe()).asleep_since);
  assert.equal(await page(nap, "/cgi-bin/note"), "kept");
  await end("sb-nap");
  done("sleep, and a wake by a port");

  const { pid } = await start(id, "sb-nap");
  assert.match(readFileSync(`/proc/${pid}/cmdline`, "utf8"), /,enforce=on\0/);
  assert.doesNotMatch(await shell("cat /proc/cpuinfo"), /\bsvm\b/);
  const ownKib = () =>
    Number(/^Anonymous:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"))[1]);
  await shell("busybox dd if=/dev/zero of=/dev/shm/big bs=1M count=30");
  const used = ownKib();
  await shell("rm /dev/shm/big");
  // Pages between used ones are not reported, and their number varies.
  await host.waitFor("half of the freed memory to return", () => ownKib() < used - 15 * 1_024);
  console.log(`kvm: ${used - ownKib()} KiB of 30 MiB have returned`);
  done("free page reporting");
  // The balloon finds no block of this order, so only the pause can leave these pages out.
  await shell(`echo 20 >/sys/module/page_reporting/parameters/page_reporting_order
    busybox yes ${"x".repeat(200)} | busybox head -c 1048576 >/dev/shm/mib
    cat ${"/dev/shm/mib ".repeat(30)} >/dev/shm/big; rm /dev/shm/big`);

  await stopDaemon();
  await startDaemon();
  await callApi("POST", "/v1/sandboxes/sb-nap/pause");
  const { disk_host_bytes: savedBytes } = await callApi("GET", "/v1/sandboxes/sb-nap/stats");
  assert.ok(savedBytes < 20 * 2 ** 20, `the pause takes ${savedBytes} bytes`);
  await callApi("POST", "/v1/sandboxes/sb-nap/resume", {});
  assert.match(await shell("busybox head -n 1 /dev/shm/mib"), /^x{200}$/m);
  await end("sb-nap");
  done("a pause without free pages, with ptrace_scope 1");

  assert.equal(await page(first, "/cgi-bin/note?three"), "three");
  const later = await snapshot("sb-first");
  const copy = await start(later, "sb-copy");
  assert.equal(await page(copy, "/cgi-bin/note"), "three");
  await end("sb-copy");
  done("live snapshot of an older sandbox with ptrace_scope 1");

  for (const note of ["paused", "three"]) {
    assert.equal(await page(first, `/cgi-bin/note?${note}`), note);
    await callApi("POST", "/v1/sandboxes/sb-first/pause");
    const { disk_host_bytes: bytes } = await callApi("GET", "/v1/sandboxes/sb-first/stats");
    assert.ok(bytes < 32 * 2 ** 20, `the pause takes ${bytes} bytes`);
    await callApi("POST", "/v1/sandboxes/sb-first/resume", {});
    assert.equal(await page(first, "/cgi-bin/note"), note);
  }
  const { items } = await callApi("POST", "/v1/sandboxes/sb-first/fork", {});
  assert.equal(await page(items[0].sandbox, "/cgi-bin/note"), "three");
  await end(items[0].sandbox.sandbox_id);
  done("two pauses and a fork as memory layers");

  await cli("snapshot", "export", later, "-o", "/tmp/snapshot.tpl");
  done("flatten");

  const { job_id: job } = await callApi("POST", "/v1/templates/commit", { sandbox_id: "sb-first" });
  for (;;) {
    const { status, error_message, template_id: made } = await callApi("GET", `/v1/jobs/${job}`);
    if (status === "READY") {
      assert.equal(await page(await start(made, "sb-made"), "/cgi-bin/note"), "three");
      break;
    }
    assert.notEqual(status, "FAILED", error_message);
    await sleep(500);
  }
  done("commit");
  await host.checkManyVolumes(id, DATA);
  console.log(await cli("doctor"));
  await stopDaemon();
}

try {
  await operations();
  console.log(host.PASSED);
} catch (error) {
  console.log(error);
  if (existsSync("/tmp/daemon.log"))
    console.log(readFileSync("/tmp/daemon.log", "utf8").slice(-8_000));
  daemon?.kill();
}
