/**
 * What a program can reach when it is launched as a sandbox's QEMU is. Its targets are files,
 * servers and a process of the test's own.
 */
import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { NETFILTER } from "../../../scripts/lib/native.mjs";
import { withRefusedCalls } from "../../../src/cli/host-check/confinement.ts";
import { realClock } from "../../../src/system/clock.ts";
import { formatNodeRules } from "../../../src/runtime/network/filter-rules.ts";
import { toAccess } from "../../../src/runtime/qemu/process/access.ts";
import type { VmOptions } from "../../../src/runtime/qemu/command.ts";
import { probeKernel, withConfinement } from "../../../src/runtime/qemu/process/launcher.ts";
import { describeEnd } from "../../../src/runtime/qemu/host/trial-vm.ts";
import { withQemuLog } from "../../../src/runtime/qemu/machine.ts";
import { MICROVM } from "../../../src/runtime/qemu/machines/microvm.ts";
import { withFilter } from "../../../src/runtime/qemu/network/network.ts";
import { spawnVm } from "../../../src/runtime/qemu/process/vm-process.ts";
import { endProcess } from "../../../src/system/processes/process-id.ts";
import { SANITIZER_ENV, underTest } from "../../support/native.ts";
import { call, compileProbe, controlProbe } from "../../support/probe.ts";
import { scaled } from "../../support/time-scale.ts";

const root = fs.mkdtempSync(join(tmpdir(), "tc-confine-"));
const at = (path: string) => join(root, path);
const PROBE = at("qemu/bin/probe");
const SHARED = [
  "template/memory",
  "template/disk.qcow2",
  "template/state",
  "rootfs",
  "to-read",
  "macs/known",
];
const FOREIGN = ["secret", "other/disk.qcow2"];
const servers = { admin: createServer(), neighbour: createServer(), tcp: createServer() };
let connections = 0;
let bystander: ChildProcess;

beforeAll(async () => {
  for (const path of [...SHARED, ...FOREIGN, "volume/overlays/a"].map(at)) {
    fs.mkdirSync(dirname(path), { recursive: true });
    fs.writeFileSync(path, "content");
  }
  compileProbe(PROBE, "static");
  servers.admin.listen(at("admin.sock"));
  servers.neighbour.listen(at("other/qmp.sock"));
  servers.tcp.listen(0, "127.0.0.1");
  for (const server of Object.values(servers)) {
    server.on("connection", (socket) => (connections++, socket.destroy()));
    if (!server.listening) await once(server, "listening");
  }
  bystander = spawn("sleep", ["600"], { stdio: "ignore" });
});
afterAll(() => {
  bystander.kill();
  for (const server of Object.values(servers)) server.close();
  fs.rmSync(root, { recursive: true });
});

/** @param options.fault of the kernel, which the probe simulates */
async function launch({ fault = "", program = PROBE } = {}) {
  const cwd = fs.mkdtempSync(at("vm-"));
  fs.mkdirSync(join(cwd, "disk/overlays"), { recursive: true });
  for (const name of ["disk/overlays/a", "disk/index.json", "vm.json"])
    fs.writeFileSync(join(cwd, name), "own");
  fs.linkSync(at("template/memory"), join(cwd, "origin-memory"));
  const vm: VmOptions = {
    name: "probe",
    type: MICROVM,
    accelerator: "tcg",
    machine: { memoryMib: 128, cpus: 1, cpu: "max", volumeDrives: [] },
    memory: { path: at("template/memory"), share: false },
    disk: {
      dir: "disk",
      files: [
        { path: "disk/overlays/a", kind: "overlay" },
        { path: at("template/disk.qcow2"), kind: "qcow2" },
      ],
    },
    rootfs: { path: at("rootfs") },
    macsDir: at("macs"),
    volumes: [
      { files: [{ path: at("to-read"), kind: "raw" }] },
      { dir: at("volume"), files: [{ path: at("volume/overlays/a"), kind: "overlay" }] },
    ],
    guestPorts: [],
    isolated: false,
    rules: undefined,
    start: "incoming",
  };
  const probe = await spawnVm({
    command: [program, []],
    cwd,
    access: toAccess(vm, at("template/state")),
    withHelpers: async ([, args]) =>
      fault === "" ? [underTest.launcher, args] : [PROBE, [fault, underTest.launcher, ...args]],
  });
  onTestFinished(() => endProcess(probe.id, realClock));
  const readLog = () => fs.readFileSync(join(cwd, "qemu.log"), "utf8");
  return { cwd, pid: probe.id.pid, readLog, ...controlProbe(probe.qmp, readLog) };
}

const each = (action: string, paths: string[]) => paths.map((path) => `${action} ${at(path)}`);
const port = () => (servers.tcp.address() as AddressInfo).port;

function runToEnd([program = "", ...args]: readonly string[]) {
  const options = {
    cwd: root,
    env: SANITIZER_ENV,
    encoding: "utf8",
    timeout: scaled(60_000),
  } as const;
  const { status, stdout, stderr } = spawnSync(program, args, options);
  return { status, stdout, stderr };
}

describe("when seccomp cannot be used", () => {
  const refusal = { status: 2, stdout: "", stderr: expect.stringMatching(/: seccomp: .+\n$/) };

  test.each(["no-seccomp", "seccomp-fails"])("the launcher runs nothing (%s)", async (fault) => {
    const [, args] = await withConfinement(["/bin/echo", ["ran"]], {});
    expect(runToEnd([underTest.launcher, ...args]).stdout).toBe("ran\n");
    expect(runToEnd([PROBE, fault, underTest.launcher, ...args])).toEqual(refusal);
  });

  test("the launcher's probe says so", () => {
    const { stdout } = runToEnd([PROBE, "no-seccomp", underTest.launcher, "probe"]);
    expect(JSON.parse(stdout)).toMatchObject({ seccomp: false });
  });

  test("the network filter starts neither with a VM nor alone", async () => {
    const withVm = await withFilter(["/bin/echo", ["ran"]], root, { rules: "" });
    expect(runToEnd([PROBE, "no-seccomp", ...withVm.flat()])).toEqual(refusal);
    expect(runToEnd([PROBE, "no-seccomp", NETFILTER])).toEqual(refusal);
  });

  test("a network filter that fails to confine itself exits", async () => {
    const filter = spawn(PROBE, ["seccomp-fails", NETFILTER], { cwd: root });
    onTestFinished(() => void filter.kill());
    filter.stdin.write(
      `${formatNodeRules({ mode: "open", allow: [], deny: [], hosts: [] })}start\n`,
    );
    await once(filter.stdout, "data");
    for (const side of ["guest", "host"]) connect(at(`net-${side}.sock`)).resume();
    await expect.poll(() => filter.exitCode).toBe(3);
  });
});

describe("the launcher", () => {
  const run = (...args: string[]) => runToEnd([underTest.launcher, ...args]);

  test("lists the extents of a file", () => {
    expect(run("extents", "rootfs")).toEqual({ status: 0, stdout: "0 7\n", stderr: "" });
  });

  test("sends a connection to the socket for which it relays", async () => {
    const monitor = createServer().listen(at("monitor.sock"));
    onTestFinished(() => void monitor.close());
    const child = spawn(underTest.launcher, ["relay", "monitor.sock", "admin.sock"], {
      cwd: root,
      env: SANITIZER_ENV,
      stdio: ["pipe", "ignore", "inherit"],
    });
    child.stdin.end("command");
    const sent = once(monitor, "connection").then(([socket]) => text(socket as Socket));
    await Promise.all([once(child, "exit"), once(servers.admin, "connection")]);
    expect([child.exitCode, await sent]).toEqual([0, " command"]);
  });

  test.each([
    ["the command line", []],
    ["unknown", ["confine", "unknown"]],
    ["missing", ["confine", "read=missing"]],
    ["listen=c", ["confine", "disk=d", "listen=a", "listen=b", "listen=c"]],
    ["x{200}", ["confine", `listen=${"x".repeat(200)}`]],
    ["layer=rootfs", ["confine", ...Array<string>(100).fill("layer=rootfs")]],
    ["no-value", ["enter", "first-group", "no-value"]],
    ["cgroup.procs", ["enter", "second-group", "pids.max=1"]],
  ])("names what is wrong, and runs nothing: %s", (subject, args) => {
    const stderr = expect.stringMatching(`^launcher: ${subject}: .+\\n$`);
    expect(run(...args, "--", "/bin/echo", "ran")).toEqual({ status: 2, stdout: "", stderr });
  });
});

describe("a system call that is not listed", () => {
  const toLine = (name: string) => `seccomp: refused the system call ${name}\n`;
  const findSpawner = (pid: number) =>
    Number(/^PPid:\s+(\d+)/m.exec(fs.readFileSync(`/proc/${pid}/status`, "utf8"))![1]);
  const listOpenFiles = (pid: number) =>
    spawnSync("ls", ["-l", `/proc/${pid}/fd`], { encoding: "utf8" }).stdout;

  test("fails, and is logged once with its operation, also while SIGSYS is blocked", async () => {
    const { expectAll, readLog } = await launch();
    // With these arguments, a call that passed would change nothing.
    const logged = {
      mount: "mount",
      unshare: "unshare",
      "setuid -1": "setuid",
      "splice -1": "splice",
      "timerfd_create -1": "timerfd_create",
      "ioctl -1 0x8912": "ioctl 0x8912",
      "ioctl -1 0x8901": "ioctl 0x8901",
      "fcntl -1 1024": "fcntl 0x400",
      "prctl 68": "prctl 0x44",
      "madvise 0 0 21": "madvise 0x15",
      "futex 0 6": "futex 0x6",
      "clone 0x10010f00": "clone 0x10010f00",
      "9999": "9999",
    };
    const actions = Object.keys(logged).map(call);
    await expectAll("ENOSYS", ...actions);
    await expectAll("ENOSYS", ...actions, call("clone3"));
    await expectAll("EINVAL", call("madvise 0 0 12"));
    expect(readLog()).toBe(Object.values(logged).map(toLine).join(""));
  });

  test("is named in the errors of a start and a trial, and by the host check", async () => {
    const { cwd, expectAll } = await launch();
    const finding = { check: "confinement", result: "ok", detail: "confined" } as const;
    expect(await withRefusedCalls(finding, cwd)).toEqual(finding);
    await expectAll("ENOSYS", "fork", call("unshare"));
    expect(await withRefusedCalls(finding, cwd)).toMatchObject({
      result: "warn",
      detail: expect.stringContaining("unshare"),
    });
    fs.appendFileSync(join(cwd, "qemu.log"), "qemu: failed\n");
    const { meta } = await withQemuLog("guest_boot_failed", cwd, "no start", new Error("closed"));
    for (const text of [meta["qemu"], await describeEnd("QEMU ended", cwd)])
      expect(text).toMatch(/qemu: failed.+refused the system call unshare/s);
  });

  test.each([
    ["different calls", 40, 1, 32],
    ["repetitions", 1_010, 0, 1],
  ])("still fails after more %s than are logged", async (_, length, step, lines) => {
    const { expectAll, readLog } = await launch();
    await expectAll("ENOSYS", ...Array.from({ length }, (_, at) => `call ${9_000 + at * step}`));
    await expectAll("ENOSYS", "fork");
    expect(readLog().split("\n").slice(lines)).toEqual([
      "seccomp: further refusals are not logged",
      "",
    ]);
  });

  test("still fails without the spawner, whose role the process cannot take", async () => {
    const { pid, expectAll } = await launch();
    await expectAll("EBADF", call("fcntl 6 1"));
    expect(listOpenFiles(pid)).not.toContain("seccomp");
    const spawner = findSpawner(pid);
    process.kill(spawner, "SIGKILL");
    await expect.poll(() => fs.existsSync(`/proc/${spawner}`)).toBe(false);
    await expectAll("ENOSYS", "fork");
    // Without the flag for a listener, the kernel gets as far as the null pointer.
    await expectAll("EFAULT", call("seccomp 1 0"));
    await expectAll("EINVAL", call("seccomp 1 8"));
  });

  test("leaves no descriptor in the spawner when its process has ended", async () => {
    const { pid, expectAll } = await launch();
    await expectAll("ENOSYS", "fork");
    const spawner = findSpawner(pid);
    expect(listOpenFiles(spawner)).toContain("seccomp");
    process.kill(pid, "SIGKILL");
    await expect.poll(() => listOpenFiles(spawner)).not.toMatch(/seccomp|qemu\.log/);
  });
});

test.each([
  ["glibc", "bash"],
  ["musl", "sh"],
] as const)(
  "a QEMU with %s behind a script of %s starts threads, but no program",
  async (libc, shell) => {
    const program = `${PROBE}-${libc}.sh`;
    compileProbe(`${PROBE}-${libc}`, libc);
    fs.writeFileSync(program, `#!/usr/bin/env ${shell}\nexec "\${0%.sh}" "$@"\n`, { mode: 0o755 });
    const { expectAll } = await launch({ program });
    await expectAll("ok", "thread");
    await expectAll("EPERM", "run /bin/true");
  },
);

describe("with Landlock", () => {
  beforeAll(async () => {
    expect((await probeKernel()).landlock, "this kernel's Landlock").toBeGreaterThan(0);
  });

  test("it writes only its disk, its volume and its scratch folder, also after a rename", async () => {
    const { cwd, expectAll } = await launch();
    await expectAll("ok", ...each("read", SHARED), ...each("map-private", ["template/memory"]));
    fs.renameSync(cwd, `${cwd}-renamed`);
    await expectAll(
      "ok",
      "write disk/overlays/a",
      ...each("write", ["volume/overlays/a"]),
      "create scratch/new",
    );
    await expectAll("EACCES", ...each("write", SHARED), ...each("truncate", SHARED));
    await expectAll("EACCES", ...each("map-shared", ["template/memory"]), "write origin-memory");
    await expectAll("EACCES", "write vm.json", "create paused", ...each("create", ["new"]));
    await expectAll("ENOSYS", "link origin-memory", "symlink ../vm.json", "chmod origin-memory");
    for (const path of SHARED) expect(fs.readFileSync(at(path), "utf8")).toBe("content");
  });

  test("it reads an overlay that was sealed after its start, but no longer writes it", async () => {
    const { cwd, expectAll } = await launch();
    fs.renameSync(join(cwd, "disk/overlays/a"), join(cwd, "disk/sealed"));
    fs.writeFileSync(join(cwd, "disk/overlays/b"), "");
    await expectAll("ok", "read disk/sealed", "write disk/overlays/b");
    await expectAll(
      "EACCES",
      "write disk/sealed",
      "write disk/index.json",
      "create disk/overlays/c",
    );
  });

  test("it reads neither the daemon's files, nor other sandboxes, nor other processes", async () => {
    const { expectAll } = await launch();
    await expectAll("EACCES", ...each("read", [...FOREIGN, ".", "macs"]), "read vm.json");
    await expectAll(
      "EACCES",
      ...["environ", "mem"].map((one) => `read /proc/${bystander.pid}/${one}`),
    );
  });
});

describe.each([
  { kernel: "this kernel", fault: "" },
  { kernel: "a kernel without Landlock", fault: "no-landlock" },
  { kernel: "a kernel whose seccomp listener is taken", fault: "listener-taken" },
])("on $kernel", ({ fault }) => {
  test("it has no privileges, and reaches no socket and no other process", async () => {
    const before = connections;
    const { pid, attempt, expectAll } = await launch({ fault });
    const ways = ["unix", "unix-by-listener", "unix-by-pair"];
    const sockets = ["admin.sock", "other/qmp.sock"];
    await expectAll("ENOSYS", ...ways.flatMap((way) => each(way, sockets)), "unix-datagram");
    await expectAll("ENOSYS", ...["tcp", "tcp-fast-open", "udp"].map((one) => `${one} ${port()}`));
    const onOthers = ["signal", "own-descriptor", "trace", "limit"];
    await expectAll("ENOSYS", ...onOthers.map((one) => `${one} ${bystander.pid}`), "fork");
    const areSignalsScoped = fault !== "no-landlock" && (await probeKernel()).landlock >= 6;
    await expectAll(areSignalsScoped ? "EPERM" : "ENOSYS", `signal-thread ${bystander.pid}`);
    await expectAll("ENOSYS", "io-uring");
    await expectAll("ok", "signal-self");
    await attempt(...each("remove", FOREIGN), ...each("chmod", FOREIGN));
    for (const path of FOREIGN) expect(fs.statSync(at(path)).mode & 0o400).toBe(0o400);
    const status = fs.readFileSync(`/proc/${pid}/status`, "utf8");
    expect(status).toMatch(/^CapPrm:\s+0+\nCapEff:\s+0+$/m);
    expect(status).toMatch(/^NoNewPrivs:\s+1$/m);
    await expectAll(fault === "no-landlock" ? "ok" : "EACCES", ...each("read", ["secret"]));
    expect([connections, bystander.signalCode]).toEqual([before, null]);
  });
});
