/** Runs rounds of faults under load, and checks the cluster after each. */
import { setTimeout as sleep } from "node:timers/promises";
import { waitFor } from "../support/daemon.ts";
import { sandboxBase, growth, type Use } from "./checks.ts";
import { Dice } from "../support/dice.ts";
import { FAULTS, type FaultName } from "./faults.ts";
import { weigh, type Fleet, type Host } from "./fleet.ts";
import { ABSENT, Ledger, PRESENT } from "./ledger.ts";
import type { Load, LoadDeps } from "./load.ts";
import { planRounds } from "./plan.ts";
import { Requests } from "./requests.ts";
import { inspectNode, type Sight } from "./sight.ts";
import { scaled } from "../support/time-scale.ts";

/** Time for the cluster to recover. It is generous, because speed is not what is checked. */
const SETTLE_MS = scaled(180_000);
const CHECK_MS = 3_000;
/** Log lines that stand for a bug, whatever else happens. */
export const BUGS = /^.*(a programming error|on garbage collection|MaxListenersExceeded).*$/m;

export interface Output {
  /** Writes a line for the terminal and the history. */
  say(line: string): void;
  /** Writes a line for the history only. */
  note(line: string): void;
}

export class Campaign {
  readonly faults: Record<string, number> = {};
  /** For each round: the time until all checks held, and the most that any daemon used. */
  readonly rounds: (Use & { readonly settledMs: number })[] = [];
  readonly requests: Requests;
  /** Counts the rounds with faults. */
  begunRounds = 0;
  sights: readonly Sight[] = [];
  readonly #fleet: Fleet;
  readonly #load: Load;
  readonly #dice: Dice;
  readonly #output: Output;
  readonly #ledger = new Ledger();

  constructor(fleet: Fleet, seed: number, output: Output, createLoad: (deps: LoadDeps) => Load) {
    this.#fleet = fleet;
    this.#dice = new Dice(seed);
    this.#output = output;
    const dice = this.#dice.fork();
    const requests = (this.requests = new Requests(fleet, dice, (line) => output.note(line)));
    this.#load = createLoad({ fleet, ledger: this.#ledger, dice, requests });
  }

  /** @throws at the first round with violations, which are the lines of the message */
  async run({ minutes = Infinity, rounds = Infinity }, names: readonly FaultName[]): Promise<void> {
    const until = performance.now() + minutes * 60_000;
    await this.#load.prepare();
    const isWarm = () =>
      this.#load.basics.every((name) => this.requests.responses[name]?.["done"] !== undefined);
    await this.#round("no faults", () => waitFor("the first successes", isWarm, 2 * SETTLE_MS));
    for (const planned of planRounds(this.#dice, names)) {
      this.begunRounds++;
      const title = planned.map(({ name, host }) => `${name} on node-${host}`).join(", ");
      await this.#round(title, () =>
        Promise.all(
          planned.map(async ({ name, host, afterMs, forMs, dice }) => {
            await sleep(afterMs);
            await this.#suffer(name, this.#fleet.hosts[host] as Host, dice, forMs);
          }),
        ),
      );
      if (this.begunRounds >= rounds || performance.now() > until) break;
    }
    this.#output.say(
      "last: every damaged copy is repaired, and deleting everything leaves nothing",
    );
    this.#ledger.flipped.clear();
    await this.#settle();
    await this.#load.useAll();
    await this.#load.deleteAll();
    await this.#settle();
  }

  async #suffer(name: FaultName, host: Host, dice: Dice, forMs: number): Promise<void> {
    const say = (detail: string) => this.#output.note(`FAULT ${name} on ${host.name}: ${detail}`);
    say("begins");
    const remedy = await FAULTS[name]({
      host,
      dice,
      say,
      fleet: this.#fleet,
      ledger: this.#ledger,
    });
    this.faults[name] = (this.faults[name] ?? 0) + 1;
    await sleep(forMs);
    await remedy();
    say("has ended");
  }

  async #round(title: string, trouble: () => Promise<unknown>): Promise<void> {
    this.#output.say(`round ${this.rounds.length}: ${title}`);
    const over = new AbortController();
    const work = this.#load.work(over.signal);
    await trouble().finally(() => over.abort());
    const began = performance.now();
    this.#assert([]);
    await Promise.race([work, sleep(SETTLE_MS)]);
    this.#assert([...this.requests.waiting].map(({ what }) => `stuck: no response from ${what}`));
    const use = await this.#settle();
    const settledMs = Math.round(performance.now() - began);
    this.#learn();
    await this.#load.useAll();
    this.#assert([]);
    this.rounds.push({ settledMs, ...use });
    const mib = (bytes: number) => Math.round(bytes / 1024 ** 2);
    this.#output.say(
      `  all checks hold after ${Math.round(settledMs / 1_000)} s; at most ${use.descriptors} ` +
        `descriptors, ${mib(use.liveBytes)} MiB live, ${mib(use.residentBytes)} MiB resident`,
    );
  }

  /** Throws these violations, and those that no waiting can undo. */
  #assert(found: readonly string[]): void {
    const all = [...this.#ledger.wrong, ...found];
    for (const { name, exits, daemon } of this.#fleet.hosts) {
      all.push(...exits.map((how) => `exit: ${name} ended by itself with ${how}`));
      const bug = BUGS.exec(daemon.output)?.[0];
      if (bug !== undefined) all.push(`bug: ${name}: ${bug}`);
    }
    if (all.length > 0) throw new Error(all.join("\n"));
  }

  /** Waits until all checks hold at once. */
  async #settle(): Promise<Use> {
    const until = performance.now() + SETTLE_MS;
    for (;;) {
      this.#assert([]);
      const found = await this.#check().catch((error: unknown) => [`stuck: ${String(error)}`]);
      if (!Array.isArray(found)) return found;
      this.#output.note(`WAITING for ${found.length}: ${found.slice(0, 6).join("; ")}`);
      if (performance.now() > until) this.#assert(found);
      await sleep(CHECK_MS);
    }
  }

  async #check(): Promise<string[] | Use> {
    const { hosts, dir } = this.#fleet;
    this.sights = await Promise.all(hosts.map(({ daemon }) => inspectNode(daemon)));
    const found = this.#load.check(this.sights);
    // Daemons sweep orphaned files only every ten minutes.
    if (found[0]?.startsWith("leaked") === true) await hosts[0]?.daemon.request("POST", "/v1/gc");
    if (found.length > 0) return found;
    const peak = { descriptors: 0, liveBytes: 0, residentBytes: 0 };
    for (const { daemon, name, index } of hosts) {
      const { heapUsed, external, rss } = await weigh(daemon, dir);
      const descriptors = this.sights[index]?.descriptors.length ?? 0;
      const use = { descriptors, liveBytes: heapUsed + external, residentBytes: rss };
      found.push(...growth(name, this.rounds[0] ?? use, use));
      for (const key of Object.keys(peak) as (keyof Use)[])
        peak[key] = Math.max(peak[key], use[key]);
    }
    return found.length > 0 ? found : peak;
  }

  /** Records the outcomes of requests that got no response, so that users work with the results. */
  #learn(): void {
    const { templates, flipped, bases } = this.#ledger;
    const seen = new Set(this.sights[0]?.templates.map((one) => one.template_id));
    for (const id of templates.living()) if (!seen.has(id)) templates.note(id, ABSENT, "done");
    for (const id of seen) templates.note(id, PRESENT, "unknown");
    for (const one of this.sights.flatMap(({ sandboxes }) => sandboxes)) {
      if (seen.has(sandboxBase(one))) bases.set(one.sandbox_id, sandboxBase(one));
    }
    const damaged = this.sights.flatMap((one) => one.damaged.map((hex) => `${one.node} ${hex}`));
    for (const copy of flipped.keys()) if (!damaged.includes(copy)) flipped.delete(copy);
  }
}
