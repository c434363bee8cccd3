/**
 * The scenario `starts`: runs a kind of start once to list its steps, and then once more for each
 * fault at each step. A seed gives the same run up to the fault.
 */
import { hasRestartPolicy } from "../../../src/domain/index.ts";
import { simulateCases, type Case } from "../case-series.ts";
import { createStartScenario, type Client, type GuestState, type Response } from "./client.ts";
import { deleteAll, settle } from "./invariants.ts";
import { START_KINDS, SUBJECT, type StartKind } from "./kinds.ts";

/** Time for the writes that follow a response. */
const AFTERMATH_MS = 200;
/** The daemon stores the wanted state before these calls. */
const ACTS = new RegExp(`^before (driver.restart|driver.resume|guest.launch) ${SUBJECT}$`);

interface Fault {
  readonly name: string;
  /** Leaves out the steps at which the fault does the same as at another step. */
  readonly steps: RegExp;
  readonly cause?: (client: Client) => void;
  /** A client stops the sandbox as soon as a daemon responds. */
  readonly stops?: boolean;
}

const killDaemon = (client: Client) => client.killDaemon();
function dieInStop(client: Client): void {
  const { machine } = client.node;
  machine.onStep = (step) => {
    if (!/^before guest.(kill|signal)Main/.test(step)) return;
    machine.onStep = undefined;
    client.killDaemon();
  };
}
const loseResult = ({ node }: Client) => node.machine.worker?.kill(2);
function loseResultAndDie(client: Client): void {
  loseResult(client);
  client.sim.world.after(AFTERMATH_MS / 2, () => client.killDaemon());
}
const BOOTS = /^after driver.(restart|resume)/;
const CHANGES = /^after (write sandbox|driver\.(?!guest)|guest.launch)/;
const DAEMON: Fault = { name: "the daemon dies", steps: /./, cause: killDaemon };
const POWER: Fault = {
  name: "the power fails",
  steps: CHANGES,
  cause: (client) => client.cutPower(),
};
const FAULTS: readonly Fault[] = [
  DAEMON,
  POWER,
  {
    name: "the worker dies",
    steps: / (driver\.|guest\.|write sandbox)/,
    cause: ({ node }) => node.machine.worker?.kill(),
  },
  {
    name: "the worker dies repeatedly",
    steps: /^after driver.(restart|resume|remove)/,
    cause: loseResult,
  },
  { name: "a result is lost and the daemon dies", steps: BOOTS, cause: loseResultAndDie },
  { name: "a result is lost and a stop follows", steps: BOOTS, cause: loseResult, stops: true },
  { name: "a stop arrives", steps: CHANGES, stops: true },
  { name: "the daemon dies and a stop follows", steps: CHANGES, cause: killDaemon, stops: true },
  {
    name: "a stop arrives that the daemon does not survive",
    steps: /^after driver.(restart|resume|rollback)/,
    cause: dieInStop,
    stops: true,
  },
];

interface History {
  readonly before: GuestState;
  /** Up to the fault. */
  readonly steps: readonly string[];
  readonly fault: Fault | undefined;
  readonly response: Response;
  readonly stop: Response | undefined;
}

function listAllowed(client: Client, kind: StartKind, history: History): GuestState[] {
  const { before, steps, fault, response, stop } = history;
  if (stop === "done") return kind.wanted === "absent" ? ["stopped", "absent"] : ["stopped"];
  const allowed = [kind.wanted];
  if (stop === "cut off") allowed.push("stopped");
  const isStored =
    fault === DAEMON &&
    !kind.isAtomic &&
    before !== "absent" &&
    steps.some((step) => ACTS.test(step));
  if (response !== "done" && !kind.isAutomatic && !isStored) {
    allowed.push(before);
    if (kind.replacesGuest) allowed.push("stopped");
  }
  if (fault === POWER && !client.sandboxes.listLocal(SUBJECT).some(hasRestartPolicy))
    allowed.push("stopped");
  return allowed;
}

/** @param steps gets the steps up to the fault */
async function runStart(
  client: Client,
  kind: StartKind,
  steps: string[],
  fault?: Fault,
  at?: number,
) {
  const { machine } = client.node;
  const start = await kind.prepare(client);
  await client.sleep(AFTERMATH_MS);
  const before = client.observe(SUBJECT);
  const isRemovedAtEnd = client.sandboxes.listLocal(SUBJECT)[0]?.delete_when !== undefined;
  machine.launches.clear();
  client.sim.world.note("the start begins");
  let isReached = false;
  let stopping: Promise<Response> | undefined;
  machine.onStep = (step) => {
    if (steps.push(step) - 1 !== at) return;
    machine.onStep = undefined;
    isReached = true;
    fault?.cause?.(client);
    if (fault?.stops)
      stopping = client.attempt(() =>
        client.sandboxes.stop(SUBJECT, { keep: true }, client.context()),
      );
  };
  const response = await client.attempt(start);
  if (fault === undefined && response === "failed") throw new Error("the start fails");
  await client.until("the start", () => isReached || client.observe(SUBJECT) === kind.wanted);
  await client.sleep(AFTERMATH_MS);
  if (fault !== undefined && !isReached) throw new Error("the step was not reached");
  const history = { before, steps, fault, response, stop: await stopping };
  machine.onStep = undefined;

  await settle(client, () => {
    const [state, allowed] = [client.observe(SUBJECT), listAllowed(client, kind, history)];
    if (fault === POWER && isRemovedAtEnd) allowed.push("absent");
    if (!allowed.includes(state))
      return `the sandbox is ${state}, not ${allowed.join(" or ")} (request ${response})`;
    const launches = machine.launches.get(SUBJECT) ?? 0;
    if (kind.isShort && launches > 1) return "one start has run the command twice";
    if (kind.isShort && launches === 0 && allowed.length === 1 && !fault?.stops)
      return "the command has not run";
    if (!kind.isShort && kind.wanted !== "command" && launches > 0) return "the command has run";
    if (kind.reportsLaunch && response === "done" && launches === 0)
      return "the request has succeeded without the command";
    if (launches > 0 && state !== "absent" && !client.core.guests.readConfig(SUBJECT).main)
      return "the command is not stored";
    // A guest that does not respond keeps the disk, and serves the volume.
    if (kind.takesDisk && fault === undefined && !machine.vms.get(SUBJECT)?.volumes?.length)
      return "the sandbox has not taken the disk";
    if (state === "absent" || kind.networks === undefined) return undefined;
    const { networks } = client.core.guests.readConfig(SUBJECT);
    return networks?.length === kind.networks.length ? undefined : "the sandbox lacks a network";
  });
  // A power cut also ends the original of a fork.
  const isRepeatable = !kind.isAutomatic && fault !== POWER;
  if (isRepeatable && before !== kind.wanted && client.observe(SUBJECT) === before) {
    if ((await client.attempt(start)) !== "done") throw new Error("the start cannot be repeated");
    await settle(
      client,
      () =>
        client.observe(SUBJECT) === kind.wanted ? undefined : "a repeated start has no effect",
      0,
    );
  }
  await deleteAll(client);
}

function* listCases(kind: StartKind): Generator<Case> {
  const toCase = (title: string, steps: string[], fault?: Fault, at?: number) => ({
    title,
    scenario: createStartScenario((client) => runStart(client, kind, steps, fault, at)),
  });
  const steps: string[] = [];
  yield toCase("without a fault", steps);
  for (const fault of FAULTS) {
    for (const [at, step] of steps.entries()) {
      if (fault.steps.test(step)) yield toCase(`${fault.name} ${step} (step ${at})`, [], fault, at);
    }
  }
}

export const simulateStarts = (kind: string | undefined, seed: number) =>
  simulateCases(START_KINDS, kind, seed, listCases);
