/** The long run: users work in rounds while hosts are replaced, and everything is measured between rounds. */
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { errorText } from "../../../src/domain/index.ts";
import { waitFor } from "../../support/daemon.ts";
import { Dice } from "../../support/dice.ts";
import { startDockerRegistry } from "../../support/registry.ts";
import { BUGS, type Output } from "../campaign.ts";
import { Balancer } from "./balancer.ts";
import { createComposeUser } from "./compose-user.ts";
import { createE2bUser } from "./e2b-user.ts";
import { compareThirds, describeComparison, type Sample } from "./growth.ts";
import { LongFleet, OWN_ADDRESS, type LongHost } from "./hosts.ts";
import { Images } from "./images.ts";
import { createLibraryUser } from "./library-user.ts";
import { findLostWork, type Loss } from "./losses.ts";
import { addMeasures, measureHost, measureProcess } from "./measure.ts";
import { startProbe } from "./probe.ts";
import { readRows } from "./rows.ts";
import { TASK_MS, Tasks, withDeadline } from "./tasks.ts";
import type { UserDeps } from "./user.ts";

/** Each period but the first begins with a replacement, so both compared thirds have two. */
const PERIODS = 6;
const ROUNDS_PER_PERIOD = 7;
/** A host is lost at a random time within this first part of its period's first round. */
const LOSS_SHARE = 0.5;

interface LongOptions {
  readonly minutes: number;
  readonly seed: number;
  /** Gets the logs and the report. */
  readonly dir: string;
  readonly output: Output;
}

async function runCommand({ daemon }: LongHost, line: string): Promise<string> {
  const { code, stdout, stderr } = await daemon.cli(line.split(" "));
  if (code !== 0) throw new Error(`${line}: ${stderr}`);
  return stdout;
}

async function prepare(fleet: LongFleet, scratch: string, { dir, seed, output }: LongOptions) {
  const dice = new Dice(seed);
  const balancer = new Balancer(join(dir, "nginx"), ["probe", "compose", "e2b", "library"]);
  const registry = await startDockerRegistry({ address: OWN_ADDRESS });
  const images = new Images(registry, scratch);
  await fleet.start(registry.host);
  await balancer.start(fleet.hosts.map(({ address }) => address));
  const lasting = dice.pick(fleet.hosts)!;
  const createDeps = async (name: string): Promise<UserDeps> => {
    await runCommand(lasting, `project create ${name} --allow-address ${registry.host}`);
    const line = `token create --role write --project ${name} --e2b --json`;
    const { token } = JSON.parse(await runCommand(lasting, line)) as { token: string };
    mkdirSync(join(scratch, name));
    return {
      url: balancer.toUrl(name),
      token,
      images,
      dice: dice.fork(),
      dir: join(scratch, name),
    };
  };
  const users = new Map([
    ["compose", await createComposeUser(await createDeps("compose"), join(dir, "docker-api.log"))],
    ["e2b", createE2bUser(await createDeps("e2b"))],
    ["library", createLibraryUser(await createDeps("library"))],
  ]);
  const probe = await startProbe(await createDeps("probe"), lasting.name);
  const tasks = new Tasks(users, output);
  return { fleet, scratch, dice, balancer, images, lasting, users, probe, tasks };
}

class LongRun {
  readonly #parts: Awaited<ReturnType<typeof prepare>>;
  readonly #options: LongOptions;
  readonly #losses: Loss[] = [];
  readonly #samples: Sample[] = [];
  readonly #violations = new Set<string>();

  constructor(parts: Awaited<ReturnType<typeof prepare>>, options: LongOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  /** Continues after a violation, so that one run lists them all. @returns the violations */
  async run(): Promise<string[]> {
    const { dice, tasks } = this.#parts;
    const [beganAt, totalMs] = [Date.now(), this.#options.minutes * 60_000];
    const roundMs = totalMs / PERIODS / ROUNDS_PER_PERIOD;
    const readProgress = () => (Date.now() - beganAt) / totalMs;
    while (readProgress() < 1) {
      const replacements = this.#losses.length;
      const isDue = readProgress() >= (replacements + 1) / PERIODS;
      await Promise.all([
        tasks.work(Date.now() + roundMs),
        isDue && sleep(dice.below(roundMs * LOSS_SHARE)).then(() => this.#replaceHost()),
      ]);
      await withDeadline(TASK_MS, () => this.#measure(readProgress())).catch((error: unknown) =>
        this.#violations.add(`failed: a measurement: ${errorText(error)}`),
      );
    }
    return this.#judge();
  }

  /** Replaces the two hosts in turn. Every other new host has the name of the lost host. */
  async #replaceHost(): Promise<void> {
    const { fleet, lasting, balancer } = this.#parts;
    const host = fleet.hosts.find((candidate) => candidate !== lasting)!;
    this.#checkHost(host);
    const at = Date.now();
    await fleet.lose(host);
    const rows = await readRows(host.daemon.dataDir);
    const contents = [
      ...rows.flatMap(({ table, text }) => (table === "sandbox" ? text : [])),
      ...(await host.daemon.names("volumes")),
    ];
    this.#losses.push({ address: host.address, at, contents: contents.join("\n") });
    this.#options.output.say(`${host.name} at ${host.address} is lost`);
    await host.disk.remove();
    const keepsName = this.#losses.length % 2 === 0;
    // The name is free only when an operator gives up what the host had.
    const removal = `/v1/nodes/${host.name}?accept_data_loss=true`;
    const remove = async () => (await lasting.daemon.request("DELETE", removal)).status < 300;
    if (keepsName) await waitFor("the removal", remove, 90_000);
    const { name, address } = await fleet.add(keepsName ? host.name : undefined);
    balancer.setHosts(fleet.hosts.map((ready) => ready.address));
    const seconds = Math.round((Date.now() - at) / 1_000);
    this.#options.output.say(`${name} at ${address} is ready after ${seconds} s`);
  }

  #checkHost({ name, daemon, cgroup }: LongHost): void {
    const bug = BUGS.exec(daemon.output)?.[0];
    if (bug !== undefined) this.#violations.add(`bug: ${name}: ${bug}`);
    if (!daemon.isRunning) this.#violations.add(`exit: ${name} has ended by itself`);
    if (cgroup.countKills() > 0) this.#violations.add(`exit: ${name} has run out of memory`);
  }

  async #measure(progress: number): Promise<void> {
    const { fleet, scratch, lasting, users, probe, tasks, images } = this.#parts;
    for (const host of fleet.hosts) this.#checkHost(host);
    const hosts = await Promise.all(fleet.hosts.map((host) => measureHost(host, scratch)));
    const starts = await probe.measure(fleet.hosts.map(({ name }) => name));
    const subjects = {
      "the lasting host": hosts[fleet.hosts.indexOf(lasting)]!,
      "all hosts": { ...addMeasures(hosts), ...starts },
      "docker-api": await measureProcess(users.get("compose")!.pid!),
    };
    this.#samples.push({ progress, subjects });
    const { dir, minutes, output } = this.#options;
    writeFileSync(join(dir, "samples.json"), JSON.stringify(this.#samples));
    const successes = Object.entries(tasks.successes).map(([name, count]) => `${name} ${count}`);
    output.say(
      `minute ${Math.round(progress * minutes)}: ${images.pushed.length} images; ` +
        `tasks done: ${successes.join(", ")}; failed: ${tasks.failures.length}`,
    );
  }

  #judge(): string[] {
    const { tasks, balancer, lasting } = this.#parts;
    const { output } = this.#options;
    const violations = [...this.#violations, ...tasks.undeleted.map((text) => `stuck: ${text}`)];
    if (!lasting.daemon.output.includes("an unused image was dropped"))
      violations.push("too little load: the lasting host has never had to drop an image");
    const requests = balancer.listRequests();
    for (const failure of tasks.failures) {
      const subject = `${failure.task} of ${failure.user}`;
      const lost = findLostWork(failure, this.#losses, requests);
      if (lost === undefined) violations.push(`failed: ${subject}: ${failure.error}`);
      else output.say(`${subject} has failed with ${lost}`);
    }
    output.say("\nmedians of the middle third → the last third (MiB, ms or counts)");
    for (const comparison of compareThirds(this.#samples)) {
      const { name, hasGrown, retention } = comparison;
      const text = describeComparison(comparison);
      if (hasGrown && retention === undefined) violations.push(`grown: ${text}`);
      else if (hasGrown) output.say(`  ${text}; ${retention}`);
      else if (/^(rows|files|disk) /.test(name)) output.note(`  ${text}`);
      else output.say(`  ${text}`);
    }
    return violations;
  }
}

/** @returns whether the run has passed */
export async function runLong(options: LongOptions): Promise<boolean> {
  const { minutes, seed, dir, output } = options;
  output.say(`seed ${seed}: starting three hosts for ${minutes} minutes; logs go to ${dir}`);
  // Each of the many short processes would load these certificates.
  delete process.env["NODE_EXTRA_CA_CERTS"];
  const scratch = mkdtempSync(join(tmpdir(), "tc-"));
  const fleet = await LongFleet.create(scratch);
  const keepLogs = () =>
    fleet.daemons.forEach(({ output: log }, index) =>
      writeFileSync(join(dir, `host-${index}.log`), log),
    );
  setInterval(keepLogs, 30_000);
  const interrupted = new Promise<string[]>((resolve) => {
    for (const event of ["SIGINT", "SIGTERM", "uncaughtException"])
      process.on(event, (cause: unknown) => resolve([`interrupted: ${errorText(cause)}`]));
  });
  const ended = prepare(fleet, scratch, options)
    .then((parts) => new LongRun(parts, options).run())
    .catch((error: unknown) => [`stuck: ${errorText(error)}`]);
  const violations = await Promise.race([ended, interrupted]);
  keepLogs();
  await fleet.close();
  output.say(
    violations.length === 0
      ? `seed ${seed} holds for ${minutes} minutes`
      : `\nFAILED\n${violations.join("\n")}\n\nlogs: ${dir}`,
  );
  return violations.length === 0;
}
