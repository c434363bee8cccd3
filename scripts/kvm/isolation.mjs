// Tests the cgroups of sandboxes under the real systemd unit, and measures a neighbour beside hogs.
// Runs as root inside the emulated host (see kvm.mjs), whose process 1 is systemd for this part.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { measureBesideHogs, startScript } from "../bench/hogs.mjs";
import * as host from "./host.mjs";

const { PROGRAM, URL, callApi, done, output, page, start, waitFor } = host;
const UNIT = "/sys/fs/cgroup/system.slice/templatecenter.service";
const VMS = join(UNIT, "vms");
const CONFIG = `driver = "qemu"
guest_dir = "/opt/guest"
kvm_trial_timeout = "300s"
storage_thresholds = "100,100,100"
sandbox_pool_size = 0
session_term = 120
`;
/** This host is many times slower than the unit expects. */
const DROP_IN = "[Service]\nTimeoutStartSec=600\nWatchdogSec=0\n";
const WINDOW_MS = 10_000;

const systemctl = (...args) => output("systemctl", ...args, "templatecenter");
const read = (...path) => readFileSync(join(...path), "utf8").trim();
/** A resized VM is one level below the cgroup that has its limits. */
const cgroupOf = (pid) =>
  join("/sys/fs/cgroup", /^0::(.*?)(\/vm-resized-.*)?$/.exec(read(`/proc/${pid}/cgroup`))[1]);
const vmCgroups = () => readdirSync(VMS).filter((name) => name.startsWith("vm-"));
const usedMicroseconds = ({ pid }) =>
  Number(/usage_usec (\d+)/.exec(read(cgroupOf(pid), "cpu.stat"))[1]);

async function installService() {
  await output("modprobe", "kvm_amd");
  await output("ln", "-sf", PROGRAM, "/usr/local/bin/templatecenter");
  await output(PROGRAM, "install-units");
  await output("systemd-sysusers");
  await output("systemd-tmpfiles", "--create", "templatecenter.conf");
  await output("chgrp", "kvm", "/dev/kvm");
  await output("chmod", "660", "/dev/kvm");
  writeFileSync("/etc/templatecenter/config.toml", CONFIG);
  mkdirSync("/etc/systemd/system/templatecenter.service.d");
  writeFileSync("/etc/systemd/system/templatecenter.service.d/slow.conf", DROP_IN);
  await output("systemctl", "daemon-reload");
  await systemctl("start");
}

async function createTemplate(name, cpu) {
  const { job_id } = await callApi("POST", "/v1/templates/from-image", {
    source_image_ref: "oci:/opt/image:demo",
    display_name: name,
    writable_layer_size: "128Mi",
    exposed_ports: [8080],
    container_overrides: { resources: { cpu, mem: "128Mi" } },
  });
  await waitFor(`the template ${name}`, async () => {
    const job = await callApi("GET", `/v1/jobs/${job_id}`);
    assert.notEqual(job.status, "FAILED", JSON.stringify(job));
    return job.status === "READY" || sleep(2_000);
  });
}

/** The guest's machine has a base's four processors, so the cgroup holds the guest to its size. */
function assertSettings({ pid }, { weight, quota = 25_000 }) {
  const dir = cgroupOf(pid);
  assert.equal(dirname(dir), VMS);
  const files = ["cpu.weight", "io.weight", "cpu.max", "memory.max", "memory.swap.max", "pids.max"];
  assert.deepEqual(
    files.map((file) => read(dir, file)),
    [`${weight}`, `default ${weight}`, `${quota} 20000`, `${388 * 1_048_576}`, "0", "132"],
  );
}

/** Keeps the sandboxes busy. @returns the share of a processor that each has got */
async function measureShares(...sandboxes) {
  const stops = [];
  for (const { sandbox_id } of sandboxes) stops.push(await startScript(URL, sandbox_id));
  const [before, began] = [sandboxes.map(usedMicroseconds), performance.now()];
  await sleep(WINDOW_MS);
  const elapsed = (performance.now() - began) * 1_000;
  const shares = sandboxes.map((one, at) => (usedMicroseconds(one) - before[at]) / elapsed);
  for (const stop of stops) await stop();
  return shares;
}

async function replaceDaemon(...verb) {
  const before = await systemctl("show", "-P", "MainPID");
  await systemctl(...verb);
  await waitFor("the next daemon", async () => {
    const now = await systemctl("show", "-P", "MainPID");
    return ![before, "0\n"].includes(now) && host.isReady();
  });
}

async function testSizes() {
  const sized = await start("whole", "sized", { cpus: 1, memory: "256Mi", max_memory: "1Gi" });
  const readLimits = () => ["cpu.max", "memory.max"].map((file) => read(cgroupOf(sized.pid), file));
  const [cpu, memory] = readLimits();
  assert.equal(cpu, "25000 20000");
  assert.ok(Number(memory) < 768 * 1_048_576, memory);
  await callApi("POST", "/v1/sandboxes/sized/resize", { cpus: 2, memory: "512Mi" });
  assert.equal(await output(PROGRAM, "exec", "sized", "busybox", "nproc"), "2\n");
  const grown = ["45000 20000", String(Number(memory) + 264 * 1_048_576)];
  assert.deepEqual(readLimits(), grown);
  await replaceDaemon("restart");
  assert.deepEqual(readLimits(), grown);
  await callApi("POST", "/v1/sandboxes/sized/resize", { cpus: 1 });
  assert.deepEqual(readLimits(), [cpu, grown[1]]);
  await host.end("sized");
  done("the cgroup enforces a sandbox's size, also after a resize and a restart");
}

async function testIsolation() {
  await installService();
  const { isolation } = await callApi("GET", "/v1/nodes/self");
  assert.deepEqual(
    isolation.cgroup_controllers,
    ["cpu", "io", "memory", "pids"],
    isolation.cgroup_problem,
  );
  assert.ok(isolation.landlock > 0 && isolation.seccomp, JSON.stringify(isolation));
  done(`the unit delegates its cgroup, and allows Landlock ${isolation.landlock}`);

  await createTemplate("whole", "1000m");
  await createTemplate("quarter", "250m");
  assert.equal((await callApi("GET", "/v1/nodes/self")).versions_extra.accelerator, "kvm");
  const whole = await start("whole", "whole");
  const quarter = await start("quarter", "quarter");
  assertSettings(whole, { weight: 100 });
  assertSettings(quarter, { weight: 25 });
  console.log(`kvm: ${read(cgroupOf(whole.pid), "pids.peak")} tasks at most in a VM's cgroup`);
  done("each sandbox has a cgroup with its weight and limits");

  const [large, small] = await measureShares(whole, quarter);
  assert.ok(large / small > 3 && large / small < 5, `${large} and ${small}`);
  done(`--cpu 1000 and 250 get ${large.toFixed(2)} and ${small.toFixed(2)} of the processor`);

  await measureBesideHogs(URL, { neighbour: "whole", hog: "quarter", rounds: 2, commands: 8 });
  done("measured a neighbour with --cpu 1000 beside hogs with --cpu 250");

  let capped = await start("whole", "capped", { limits: { cpu_millis: 500 } });
  assert.equal(capped.warning, undefined);
  const [share] = await measureShares(capped);
  assert.ok(share > 0.3 && share < 0.55, String(share));
  done(`--cpu-limit 500 gets ${share.toFixed(2)} of an idle processor`);

  await callApi("POST", "/v1/sandboxes/capped/pause");
  capped = await callApi("POST", "/v1/sandboxes/capped/resume", {});
  assertSettings(capped, { weight: 100, quota: 10_000 });
  done("a resumed sandbox keeps its limit");

  for (const verb of [["restart"], ["kill", "--kill-whom=main", "--signal=KILL"]]) {
    await replaceDaemon(...verb);
    assertSettings(capped, { weight: 100, quota: 10_000 });
    assertSettings(quarter, { weight: 25 });
    assert.equal(await page(whole, "/"), "hello from a sandbox");
    done(`sandboxes and their limits outlast systemctl ${verb[0]}`);
  }

  for (const id of ["quarter", "capped"]) await host.end(id);
  await testSizes();
  await waitFor("the removal of cgroups", () => vmCgroups().length === 1);
  assert.deepEqual(vmCgroups(), [basename(cgroupOf(whole.pid))]);
  done("the cgroups of ended VMs are removed");
  console.log(await output(PROGRAM, "doctor"));
}

try {
  await testIsolation();
  console.log(host.PASSED);
} catch (error) {
  console.log(error);
  console.log(await output("journalctl", "--unit=templatecenter", "--lines=60", "--output=cat"));
}
