/** Runs steps on the cluster and on the model, and compares the two after each step. */
import { setTimeout as sleep } from "node:timers/promises";
import { Dice } from "../support/dice.ts";
import { isRequestError } from "./client.ts";
import type { Cluster } from "./cluster.ts";
import { checkContainer } from "./containers.ts";
import { checkContinuity } from "./continuity.ts";
import { awaitAgreement, Finding } from "./finding.ts";
import { checkContents, startLoad } from "./guests.ts";
import { useMemory } from "./held-memory.ts";
import { checkLargeFiles, listPlaces } from "./large-files.ts";
import { compareLists, readLists } from "./lists.ts";
import {
  createModel,
  fallsAsleep,
  findVolumeUser,
  isRunning,
  listUsing,
  SHARED_VOLUME,
  type Model,
  NODES,
  OPERATOR,
  PROJECTS,
} from "./model.ts";
import { checkNetworks } from "./networks.ts";
import type { Action, Operation, Runner } from "./operation.ts";
import {
  acceptContents,
  BUSY_CODES,
  explainOutcomes,
  listChanged,
  listRefusals,
  type Outcome,
} from "./outcomes.ts";
import { cutPower, listHosts } from "./power-cuts.ts";
import { checkSecrets } from "./secrets.ts";
import { findLimit, listShortages, needs, objectToRefusal, type Need } from "./space.ts";
import { describeCall, isAction, planCall, type Planned, type Step } from "./steps.ts";

const PROGRAMMING_ERROR = /^.*a programming error.*$/m;
/** The load of an emulated guest takes a whole core. */
const MAX_LOADS = 2;
/** How long work in the background meets the limits, before they are lifted for it. */
const PATIENCE_MS = 5_000;
/** Differences that remain while a replica or a checkpoint waits for space. */
const AWAITS_COPY =
  /nodes without a replica|template or snapshot .*: (copies|status is \["PARTIALLY)|"checkpoints count for the disk" is false/;

const listCopyNeeds = (model: Model): Need[] => [
  ...Object.values(model.sources).map((source) => needs.template(undefined, source)),
  ...Object.values(model.sandboxes).flatMap((one) => (one.isDurable ? needs.save(one, model) : [])),
];

export class StepRunner implements Runner {
  readonly cluster: Cluster;
  model = createModel();
  readonly #log: (line: string) => void;
  readonly #dice = new Dice(0);
  /** How much of each daemon's log has been searched. */
  readonly #searched = new Map<string, number>();

  constructor(cluster: Cluster, log: (line: string) => void) {
    this.cluster = cluster;
    this.#log = log;
  }

  async run(calls: readonly Planned[], step: Omit<Step, "calls">): Promise<Outcome[]> {
    const { limits } = this.cluster;
    limits.beginStep();
    await this.#prepareSaves(calls, step.hasLoad);
    for (const { plan, node } of calls) {
      if (!("run" in plan)) continue;
      // A procedure may wait for sandboxes to fall asleep, which a load would prevent.
      const awake = Object.values(this.model.sandboxes).filter(
        (one) => isRunning(one) && !fallsAsleep(one),
      );
      const keys = awake.filter((one) => one.node === node).map(({ key }) => key);
      await this.#withLoad(step.hasLoad ? keys.slice(0, MAX_LOADS) : [], () => plan.run(this));
    }
    const actions = calls.filter(isAction);
    const changed = [...new Set(actions.flatMap(({ plan }) => listChanged(plan)))];
    const send = async (action: Planned<Action>, index: number) => {
      if (step.kill !== undefined) return this.#sendAcrossKill(action, step.kill, step.delayMs);
      await sleep(index * step.delayMs);
      return this.#send(action);
    };
    const sendAll = () => Promise.all(actions.map(send));
    const outcomes = await this.#withLoad(step.hasLoad ? changed : [], sendAll);
    if (step.kill !== undefined) await this.#followTakeovers(step.kill, changed);
    const isDisturbed = step.kill !== undefined || step.cutsPower === true || calls.length > 1;
    const models = explainOutcomes(this.model, outcomes, limits.room);
    for (const { action, error } of outcomes) {
      const limit = findLimit(error?.message ?? "");
      if (limit !== undefined) limits.counts[limit].refusals++;
      const { need } = action;
      if (!need || !(this.isShort(need) || (need.project ?? "") in limits.room.quotaMib)) continue;
      for (const model of models) await action.follow?.(this.cluster.api(NODES[0]), model);
    }
    if (step.cutsPower === true && outcomes.every(({ error }) => error === undefined)) {
      // A single call has a single order.
      const after = models[0]!;
      const nodes = listHosts([this.model, after], changed);
      this.#log(`  cut the power of ${nodes.join()}`);
      this.model = after;
      await cutPower(this, nodes);
    }
    await this.check(models, changed, isDisturbed);
    return outcomes;
  }

  async perform(operation: Operation, subject?: string): Promise<void> {
    const outcomes = await this.#runByOwner(operation, subject);
    if (outcomes === undefined) throw new Error(`"${operation.name}" does not apply to ${subject}`);
    if (!outcomes.some(({ error }) => findLimit(error?.message ?? ""))) return;
    await this.#lift();
    const [{ error } = {}] = (await this.#runByOwner(operation, subject)) ?? [];
    if (error !== undefined && findLimit(error.message)) throw error;
  }

  async attempt(operation: Operation, subject: string): Promise<void> {
    await this.#runByOwner(operation, subject);
  }

  isShort(need: Need): boolean {
    return listShortages(need, this.model, this.cluster.limits.room).length > 0;
  }

  async withRoom<T>(need: Need, work: () => Promise<T>): Promise<T> {
    const { limits } = this.cluster;
    try {
      return await work();
    } catch (error) {
      const limit = isRequestError(error) && findLimit(error.message);
      if (!limit) throw error;
      this.#log(`  ${error.message}`);
      const objection = objectToRefusal(error, need, this.model, limits.room);
      if (objection) throw new Finding("refusal", `${objection}, but ${error.message}`);
      limits.counts[limit].refusals++;
      await this.#lift();
      return work();
    }
  }

  awaitWithRoom(need: Need, kind: string, compare: () => Promise<string[]>): Promise<void> {
    return this.#awaitWithRoom(() => [need], kind, compare);
  }

  /** @param listNeeds says what the work that would end these differences needs */
  async #awaitWithRoom(
    listNeeds: (differences: readonly string[]) => Need[],
    kind: string,
    compare: () => Promise<string[]>,
  ): Promise<void> {
    const { limits } = this.cluster;
    let liftAtMs = performance.now() + PATIENCE_MS;
    await awaitAgreement(kind, async () => {
      const differences = await compare();
      if (differences.length === 0 || performance.now() < liftAtMs) return differences;
      const [limit] = listNeeds(differences).flatMap((need) =>
        listShortages(need, this.model, limits.room),
      );
      if (limit === undefined) return differences;
      this.#log(`  waits for ${limit}: ${differences[0]?.slice(0, 300)}`);
      limits.counts[limit].waits++;
      liftAtMs = Infinity;
      await this.#lift();
      return differences;
    });
  }

  #lift(): Promise<void> {
    this.#log("  lift the limits");
    return this.cluster.limits.makeRoom();
  }

  async #runByOwner({ name, routes: [route = ""] }: Operation, subject?: string) {
    const call = { operation: name, route, subject, seed: this.#dice.below(2 ** 32) };
    const planned = planCall(this.model, call, true);
    if (planned === undefined) return undefined;
    this.#log(`  ${describeCall(planned)}`);
    return this.run([planned], { hasLoad: false, delayMs: 0 });
  }

  /**
   * Waits until all nodes agree with one of the models, and reads the guests' files.
   * @param changed keys of sandboxes that are read even though the read keeps them awake
   * @param isDisturbed the step had a kill, or two calls
   */
  async check(
    models = [this.model],
    changed: readonly string[] = [],
    isDisturbed = false,
  ): Promise<void> {
    const views = [
      ...NODES.map((node) => ({ node, caller: OPERATOR })),
      ...PROJECTS.map((caller) => ({ node: this.#dice.pick(NODES), caller })),
    ];
    const listNeeds = (differences: readonly string[]) =>
      differences.every((text) => AWAITS_COPY.test(text)) ? models.flatMap(listCopyNeeds) : [];
    await this.#awaitWithRoom(listNeeds, "lists", async () => {
      const lists = await Promise.all(
        views.map(({ node, caller }) => readLists(this.cluster.api(node, caller), caller)),
      );
      const differences = models.map((model) =>
        views.flatMap(({ node, caller }, index) =>
          compareLists(lists[index]!, model).map((text) => `${caller}@${node}: ${text}`),
        ),
      );
      const matching = models.filter((_, index) => differences[index]?.length === 0);
      if (matching.length > 0) this.model = matching.reduce(acceptContents);
      return differences.sort((one, other) => one.length - other.length)[0] ?? [];
    });
    // A volume's users wait for its temporary guest, which may need a boot.
    const isUnheld = !findVolumeUser(this.model, SHARED_VOLUME);
    const awaitsGuest = isUnheld && listUsing(this.model, SHARED_VOLUME).length > 0;
    if (awaitsGuest && this.isShort(needs.template(undefined))) await this.#lift();
    const reads = Object.values(this.model.sandboxes)
      .filter((one) => isRunning(one) && (!fallsAsleep(one) || changed.includes(one.key)))
      .map(async (one) => {
        const api = this.#anyApi(one.project);
        await checkContents(api, one, this.model);
        for (const place of listPlaces(one, this.model)) await checkLargeFiles(api, one, place);
        await checkContainer(api, one, isDisturbed);
        await checkContinuity(api, one, this.cluster.connectionServer);
      });
    await Promise.all(reads);
    await checkNetworks(this.cluster.api(NODES[0]), this.model);
    await checkSecrets(this.cluster, this.model);
    this.#checkLogs();
  }

  /** An operation that needs space for a running sandbox saves its guest. */
  async #prepareSaves(calls: readonly Planned[], wakes: boolean): Promise<void> {
    const keys = calls.map(({ plan }) => plan.need && plan.subject);
    const saved = Object.values(this.model.sandboxes).filter(
      (one) => keys.includes(one.key) && isRunning(one) && (wakes || !fallsAsleep(one)),
    );
    await Promise.all(saved.map((one) => useMemory(this.#anyApi(one.project), one)));
  }

  #anyApi(caller: string) {
    return this.cluster.api(this.#dice.pick(NODES), caller);
  }

  async #withLoad<T>(keys: readonly string[], work: () => Promise<T>): Promise<T> {
    const starts = Object.values(this.model.sandboxes)
      .filter((sandbox) => isRunning(sandbox) && keys.includes(sandbox.key))
      .map((sandbox) => startLoad(this.#anyApi(sandbox.project), sandbox));
    const loads = await Promise.all(starts);
    const result = await work();
    for (const close of loads) await close();
    return result;
  }

  async #send({ operation: { name }, node, plan: action }: Planned<Action>): Promise<Outcome> {
    const beganMs = performance.now();
    try {
      const result = await action.send(this.cluster.api(node, action.caller), this.cluster);
      this.#log(`  ${name}: done`);
      return { name, action, result };
    } catch (error) {
      if (!isRequestError(error)) throw error;
      this.#log(`  ${name}: ${error.message}`);
      return { name, action, error, durationMs: performance.now() - beganMs };
    }
  }

  /** A success must outlast the kill. After an error the request is repeated, as a client would. */
  async #sendAcrossKill(planned: Planned<Action>, node: string, delayMs: number) {
    const { plan: action } = planned;
    const restarting = sleep(delayMs)
      .then(() => this.cluster.daemon(node).kill())
      .then(() => this.cluster.restart(node));
    let [outcome] = await Promise.all([this.#send(planned), restarting]);
    if (outcome.error === undefined) return outcome;
    if (listRefusals(action, this.model).length > 0) return this.#send(planned);
    const after = structuredClone(this.model);
    action.apply(after, undefined);
    await awaitAgreement("repeated request", async () => {
      outcome = await this.#send(planned);
      const { code = "", message = "" } = outcome.error ?? {};
      // The first request has taken effect.
      if (listRefusals(action, after).includes(code)) outcome = { ...outcome, error: undefined };
      // A refusal for space would never end. `explainOutcomes` checks that the space is lacking.
      const isBusy = BUSY_CODES.includes(code) && findLimit(message) === undefined;
      return outcome.error && isBusy ? [message] : [];
    });
    return outcome;
  }

  /** A request for an object with copies gives that object another node while its own is down. */
  async #followTakeovers(killed: string, changed: readonly string[]): Promise<void> {
    const { sandboxes, volumes } = this.model;
    const isCopied = (key: string) => sandboxes[key]?.isDurable ?? (volumes[key]?.copies ?? 1) > 1;
    if (!changed.some(isCopied)) return;
    const api = this.cluster.api(NODES.find((node) => node !== killed)!);
    for (const key of changed) {
      const table = key in sandboxes ? "sandboxes" : "volumes";
      const object = this.model[table][key];
      if (object?.node !== killed) continue;
      try {
        object.node = String((await api.get(`/v1/${table}/{id}`, object.id))["node_id"]);
      } catch (error) {
        if (!isRequestError(error, "sandbox_not_found", "volume_not_found")) throw error;
      }
    }
  }

  #checkLogs(): void {
    for (const [node, { output }] of this.cluster.daemons) {
      const [line] = PROGRAMMING_ERROR.exec(output.slice(this.#searched.get(node))) ?? [];
      if (line !== undefined) throw new Finding("programming error", `${node} has logged ${line}`);
      this.#searched.set(node, output.lastIndexOf("\n") + 1);
    }
  }
}
