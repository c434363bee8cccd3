/** The checks of `doctor --sandboxes`. Each tries one operation with real guests, and measures it. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { CliIo } from "../../client/api/io.ts";
import { followJob } from "../../client/api/job-follow.ts";
import { toSandbox } from "../../client/library/sandbox.ts";
import type { Sandbox } from "../../client/library/types.ts";
import { BUILTIN_IMAGE, type Finding, findAccelerator, isAppError } from "../../domain/index.ts";
import { listConfinementGaps, withRefusedCalls } from "./confinement.ts";
import { readMainThreadS, readPrivateMib, untilPoolIsIdle } from "./processes.ts";
import type { HostReport } from "./report.ts";
import type { TemporaryDaemon } from "./temporary-daemon.ts";
import type { TransferGuest, Transfers } from "./transfers.ts";

export interface CheckContext {
  readonly io: CliIo;
  readonly daemon: TemporaryDaemon;
  readonly transfers: Transfers;
  readonly report: HostReport;
  readonly memoryMib: number;
}

/** A text says what has worked. A check that fails throws. */
export type CheckResult = string | Omit<Finding, "check">;

const TEMPLATE = "doctor";
const PORT = 8080;
const POLL_MS = 100;
const READ_NOTES = `cat /dev/shm/note /tmp/note && wget -qO- http://127.0.0.1:${PORT}/health`;
const toNotes = (word: string) => `${word}\n${word}\nok\n`;
const writeNotes = (word: string) => `echo ${word} | tee /dev/shm/note >/tmp/note`;
/** Transfers grow until one takes this long, so that slow and fast hosts both get a figure. */
const MIN_TRANSFER_MS = 1_000;
const TRANSFER_MIB = [4, 32, 256];

const median = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? Number.NaN;

function assertEqual(what: string, found: unknown, expected: unknown): void {
  const [is, should] = [JSON.stringify(found), JSON.stringify(expected)];
  if (is !== should) throw new Error(`${what}: expected ${should}, but got ${is}`);
}

async function run(sandbox: Sandbox, command: string | string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await sandbox.exec(command);
  if (exitCode === 0) return stdout;
  throw new Error(`a guest's command ended with ${exitCode}: ${stderr || stdout}`);
}

async function untilOutput(sandbox: Sandbox): Promise<Sandbox> {
  assertEqual("the output of echo", await run(sandbox, ["echo", "hello"]), "hello\n");
  return sandbox;
}

async function start({ daemon: { client } }: CheckContext, imageId?: string): Promise<Sandbox> {
  const body = imageId ? { template_id: imageId, idle: true } : { template_id: TEMPLATE };
  const { sandbox_id } = await client.call("POST /v1/sandboxes", { body, silenceMs: 0 });
  return untilOutput(toSandbox(client, sandbox_id));
}

const settle = ({ io, daemon }: CheckContext) =>
  untilPoolIsIdle({ dataDir: daemon.dataDir, signal: io.interrupted });

async function time<T>({ io }: CheckContext, work: () => Promise<T>) {
  const began = io.clock.monotonic();
  const value = await work();
  return { value, ms: io.clock.monotonic() - began };
}

/** Returns the median time of `work`. `after` is not measured. */
async function repeat<T>(
  context: CheckContext,
  work: () => Promise<T>,
  after?: (value: T) => Promise<unknown>,
): Promise<number> {
  const times = [];
  while (times.length < context.report.runs) {
    await settle(context);
    const { value, ms } = await time(context, work);
    times.push(ms);
    await after?.(value);
  }
  return median(times);
}

const withSandbox =
  (check: (context: CheckContext, sandbox: Sandbox) => Promise<CheckResult>) =>
  async (context: CheckContext): Promise<CheckResult> => {
    const sandbox = await start(context);
    const result = await check(context, sandbox);
    await sandbox.delete();
    return result;
  };

async function finishJob({ io, daemon }: CheckContext, id: string): Promise<void> {
  const job = await followJob(io, daemon.client, id, { quiet: true });
  if (job.status === "FAILED") throw new Error(`${job.phase} failed: ${job.error_message}`);
}

async function readFinding({ daemon }: CheckContext, name: string): Promise<Finding> {
  const { items } = await daemon.client.call("GET /v1/doctor", {});
  const found = items.find(({ check }) => check === name);
  if (found === undefined) throw new Error(`the daemon reports nothing about its ${name}`);
  return found;
}

async function checkAccelerator(context: CheckContext): Promise<CheckResult> {
  const { io, daemon, report } = context;
  for (;;) {
    const node = await daemon.client.call("GET /v1/nodes/self");
    if (node.driver_error !== undefined) break;
    const state = findAccelerator(node);
    if (state === "kvm" || state === "emulation") {
      report.accelerator = state;
      break;
    }
    // Not even an emulated guest has booted.
    if (node.kvm_diagnosis !== undefined) throw new Error(node.kvm_diagnosis.cause);
    await io.clock.sleep(POLL_MS, { signal: io.interrupted });
  }
  return readFinding(context, "driver");
}

async function checkTemplate(context: CheckContext): Promise<CheckResult> {
  const body = {
    source_image_ref: BUILTIN_IMAGE,
    display_name: TEMPLATE,
    writable_layer_size: "1Gi",
    exposed_ports: [PORT],
    container_overrides: {
      command: ["httpd"],
      args: ["-f", "-p", String(PORT), "-h", "/www"],
      resources: { cpu: "1000m", mem: `${context.memoryMib}Mi` },
      probe: { port: PORT, path: "/health" },
    },
  };
  const { ms } = await time(context, async () => {
    const job = await context.daemon.client.call("POST /v1/templates/from-image", { body });
    await finishJob(context, job.job_id);
  });
  context.report.figures.template_ms = ms;
  return `${BUILTIN_IMAGE} was converted, booted, and saved with its web server running`;
}

/** The first start is left out, because it makes the warm pool prepare VMs. */
async function measureStarts(context: CheckContext, imageId?: string): Promise<number> {
  await (await start(context, imageId)).delete();
  return repeat(
    context,
    () => start(context, imageId),
    (sandbox) => sandbox.delete(),
  );
}

async function checkStart(context: CheckContext): Promise<CheckResult> {
  context.report.figures.start_ms = await measureStarts(context);
  return "sandboxes continue from the saved guest";
}

async function checkCommand(context: CheckContext, sandbox: Sandbox): Promise<CheckResult> {
  const result = await sandbox.exec("cat; echo error >&2; exit 7", { input: "input\n" });
  const found = [result.stdout, result.stderr, result.exitCode];
  assertEqual("the output and the exit code", found, ["input\n", "error\n", 7]);
  context.report.figures.command_ms = await repeat(context, () => untilOutput(sandbox));
  return "input, output and exit code arrive";
}

async function checkPause(context: CheckContext, sandbox: Sandbox): Promise<CheckResult> {
  const resumes: number[] = [];
  await run(sandbox, writeNotes("paused"));
  context.report.figures.pause_ms = await repeat(
    context,
    () => sandbox.pause(),
    async ({ status }) => {
      assertEqual("the status after a pause", status, "PAUSED");
      await settle(context);
      const resume = () => sandbox.resume().then(() => untilOutput(sandbox));
      resumes.push((await time(context, resume)).ms);
    },
  );
  assertEqual("the files after a resume", await run(sandbox, READ_NOTES), toNotes("paused"));
  context.report.figures.resume_ms = median(resumes);
  return "memory, disk and the web server continue after a resume";
}

async function checkFork(context: CheckContext, sandbox: Sandbox): Promise<CheckResult> {
  await run(sandbox, writeNotes("original"));
  context.report.figures.fork_ms = await repeat(
    context,
    async () => untilOutput((await sandbox.fork())[0]),
    async (copy) => {
      const found = await run(copy, `${READ_NOTES} && ${writeNotes("copy")} && sync`);
      assertEqual("the files of a fork", found, toNotes("original"));
      await copy.delete();
    },
  );
  assertEqual("the files of the original", await run(sandbox, READ_NOTES), toNotes("original"));
  return "a copy has the original's memory and disk, and keeps its changes to itself";
}

async function toTransferGuest(sandbox: Sandbox): Promise<TransferGuest> {
  const { guest_subnet = "10.0.2.0/24" } = await sandbox.info();
  return { host: guest_subnet.replace(/0\/24$/, "2"), shell: (script) => run(sandbox, script) };
}

async function checkNetwork(context: CheckContext, sandbox: Sandbox): Promise<CheckResult> {
  const guest = await toTransferGuest(sandbox);
  await settle(context);
  for (const direction of ["download", "upload"] as const) {
    for (const mib of TRANSFER_MIB) {
      const { ms } = await time(context, () => context.transfers[direction](guest, mib));
      context.report.figures[`${direction}_mb_per_s`] = (mib * 2 ** 20) / ms / 1_000;
      if (ms >= MIN_TRANSFER_MS) break;
    }
  }
  return "a guest exchanges data with an allowed port of this host";
}

async function checkConfinement(context: CheckContext, sandbox: Sandbox): Promise<CheckResult> {
  if (await context.transfers.reachesUnlisted(await toTransferGuest(sandbox)))
    throw new Error("a guest has reached a port of this host that no rule allows");
  const readStatus = ({ pid }: { pid?: number }) => readFile(`/proc/${pid}/status`, "utf8");
  const vm = await readStatus(await sandbox.info());
  const gaps = listConfinementGaps(vm, await readStatus(context.daemon));
  if (gaps.length > 0) throw new Error(`the VM's process ${gaps.join(", and ")}`);
  const dir = join(context.daemon.dataDir, "sandboxes", sandbox.id);
  const finding = await withRefusedCalls(await readFinding(context, "confinement"), dir);
  return { ...finding, detail: `a guest is refused at another port; ${finding.detail}` };
}

/** A kernel may lack the counters for a figure, which says nothing against its sandboxes. */
function readIfOffered(read: () => number): number {
  try {
    return read();
  } catch {
    return Number.NaN;
  }
}

async function checkBurst(context: CheckContext): Promise<CheckResult> {
  const { burst, figures } = context.report;
  const readMainMs = () => readIfOffered(() => readMainThreadS(context.daemon.pid) * 1_000);
  let refusal = "";
  const tryStart = () =>
    start(context).catch((error: unknown) => {
      if (!isAppError(error, "no_capacity")) throw error;
      refusal = error.message;
      return [];
    });
  await settle(context);
  const mainBeforeMs = readMainMs();
  const { value, ms } = await time(context, () =>
    Promise.all(Array.from({ length: burst }, tryStart)),
  );
  const sandboxes = value.flat();
  const query = { limit: burst };
  const { items } = await context.daemon.client.call("GET /v1/sandboxes", { query });
  const privateMib = readIfOffered(() => median(items.map(readPrivateMib)));
  for (const sandbox of sandboxes) await sandbox.delete();
  if (sandboxes.length < burst) {
    const detail = `only ${sandboxes.length} of ${burst} sandboxes had room: ${refusal}`;
    return { result: "warn", detail, fix: "free memory, or choose a smaller --burst" };
  }
  await settle(context);
  // This includes the sandbox's command, its deletion, and the warm VM that replaces it.
  const serialMs = (readMainMs() - mainBeforeMs) / burst;
  figures.burst_ms = ms;
  if (privateMib > 0) figures.private_mib = privateMib;
  if (serialMs > 0) [figures.main_thread_ms, figures.max_starts_per_s] = [serialMs, 1e3 / serialMs];
  return `${burst} simultaneous starts have each run a command`;
}

async function checkImage(context: CheckContext): Promise<CheckResult> {
  const { daemon, report } = context;
  const body = { image: BUILTIN_IMAGE };
  const image = await daemon.client.call("POST /v1/images/template", { body });
  if (image.job_id !== undefined) await finishJob(context, image.job_id);
  report.figures.image_start_ms = await measureStarts(context, image.template_id);
  const command = ["run", "--rm", BUILTIN_IMAGE, "true"];
  report.figures.run_ms = await repeat(context, () => daemon.runCommand(command));
  return "run starts an image that was never booted";
}

/** In their order: the later checks use the template. */
export const CHECKS = {
  accelerator: checkAccelerator,
  template: checkTemplate,
  start: checkStart,
  command: withSandbox(checkCommand),
  pause: withSandbox(checkPause),
  fork: withSandbox(checkFork),
  network: withSandbox(checkNetwork),
  confinement: withSandbox(checkConfinement),
  burst: checkBurst,
  image: checkImage,
};
