/** The scenario `suspension`: faults at each step of a project's suspension, and suspensions at each step of other work. */
import assert from "node:assert/strict";
import { AppError } from "../../../src/domain/index.ts";
import { simulateCases, type Case } from "../case-series.ts";
import { SHUTDOWN_KINDS, listClients } from "../shutdown/kinds.ts";
import { reboot } from "../shutdown/reboot.ts";
import { createStartScenario, type Client } from "../starts/client.ts";
import { settle } from "../starts/invariants.ts";
import { SUBJECT } from "../starts/kinds.ts";
import {
  PROJECT,
  SUSPENDED_MS,
  addProject,
  addSandboxes,
  assertNothingRuns,
  confirm,
  send,
} from "./project.ts";

type Kind = () => Iterable<Case>;
/** Counts the steps from now on. @returns the function that ends the count */
type AtStep = (pattern: RegExp, act: () => void) => () => void;

/** Runs the script once to list its steps, and then once for each step. */
const atEachStep = (
  script: (client: Client, atStep: AtStep) => Promise<void>,
  members?: number,
): Kind =>
  function* () {
    const toCase = (title: string, steps: string[], at?: number): Case => {
      const run = (client: Client) =>
        script(client, (pattern, act) => {
          const machines = listClients(client).map(({ node }) => node.machine);
          const onStep = (step: string) => {
            if (pattern.test(step) && steps.push(step) - 1 === at) act();
          };
          for (const machine of machines) machine.onStep = onStep;
          return () => machines.forEach((machine) => (machine.onStep = undefined));
        });
      return { title, scenario: createStartScenario(run, members) };
    };
    const steps: string[] = [];
    yield toCase("undisturbed", steps);
    assert(steps.length > 0, "the script has no steps");
    for (const [at, step] of steps.entries()) yield toCase(`at step ${at} (${step})`, [], at);
  };

const once =
  (script: (client: Client) => Promise<void>, members?: number): Kind =>
  () => [{ title: "once", scenario: createStartScenario(script, members) }];

const withFault = (pattern: RegExp, cause: (client: Client) => unknown, areSavable = false): Kind =>
  atEachStep(async (client, atStep) => {
    const check = await addSandboxes(client, { areSavable });
    let fault: unknown;
    for (const verb of ["suspend", "resume"] as const) {
      const end = atStep(pattern, () => (fault = cause(client)));
      await send(client, verb);
      end();
      await fault;
      await confirm(client, verb);
      if (verb === "resume") break;
      await client.sleep(SUSPENDED_MS);
      assertNothingRuns(client);
    }
    await check();
  });

function during(name: string): Kind {
  const kind = SHUTDOWN_KINDS[name]!;
  return atEachStep(async (client, atStep) => {
    await addProject(client);
    const work = await kind.prepare(client);
    await client.sleep(200);
    const hosts = listClients(client);
    const observe = () =>
      hosts.map((host) => host.observe(SUBJECT)).find((state) => state !== "absent") ?? "absent";
    const before = observe();
    let suspending: Promise<unknown> | undefined;
    const end = atStep(/driver\.|guest\.|after write sandbox/, () => {
      suspending = client
        .sleep(0)
        .then(() => confirm(client, "suspend"))
        .catch((error: unknown) => client.sim.fail(String(error)));
    });
    const working = client.attempt(work);
    await client.sleep(1_500);
    end();
    await (suspending ?? confirm(client, "suspend"));
    await client.sleep(20_000);
    assertNothingRuns(client);
    await confirm(client, "resume");
    const isOpen = (await working) !== "done" && !kind.isAutomatic;
    const allowed = isOpen ? [kind.wanted, before] : [kind.wanted];
    const findProblem = () =>
      allowed.includes(observe())
        ? undefined
        : `the sandbox is ${observe()}, not ${allowed.join(" or ")}`;
    await Promise.all(hosts.map((host) => settle(host, findProblem)));
  }, kind.hosts && 3);
}

/** The daemon of a is down from before the suspension. Its guests keep running. */
const whileAway = (missesResume: boolean): Kind =>
  once(async (client) => {
    const check = await addSandboxes(client);
    const other = listClients(client)[1]!;
    const awayMs = SUSPENDED_MS + (missesResume ? 5_000 : -5_000);
    await client.sleep(2_000);
    client.sim.kill(client.node, awayMs, awayMs);
    const suspended = client.sleep(SUSPENDED_MS);
    const { nodes } = await send(other, "suspend");
    assert.deepEqual(
      nodes.map(({ confirmed }) => confirmed),
      [false, true, true],
    );
    await suspended;
    assert.equal(other.node.daemon!.state.inventory.sandboxes("a").length, 5);
    if (!missesResume) assertNothingRuns(client);
    await send(other, "resume");
    await check();
  }, 3);

const CHANGES = /^after (write|driver\.(?!guest))/;
const WORK = [
  "create-pending",
  "fork",
  "pending",
  "stopped",
  "resume-disk",
  "policy",
  "lease",
  "wake",
  "stop",
  "move",
];

export const SUSPENSION_KINDS: Readonly<Record<string, Kind>> = {
  "daemon-dies": withFault(CHANGES, (client) => client.killDaemon()),
  "worker-dies": withFault(/driver\.(?!guest)/, ({ node }) => node.machine.worker?.kill(2)),
  reboot: withFault(/^after driver\.(?!guest)/, (client) => reboot(client, 0), true),
  "node-returns": whileAway(false),
  "node-misses-all": whileAway(true),
  "memory-short": once(async (client) => {
    await addSandboxes(client, { areSavable: true });
    await confirm(client, "suspend");
    const { driver } = client.node.daemon!.runtime;
    const resume = driver.resume.bind(driver);
    driver.resume = () => Promise.reject(new AppError("no_capacity", "no memory"));
    const { confirmed, nodes } = await send(client, "resume");
    assert(!confirmed);
    assert.deepEqual(
      nodes[0]?.sandboxes.map(({ problem }) => problem),
      Array(3).fill("no memory"),
    );
    await client.sleep(SUSPENDED_MS);
    driver.resume = resume;
    await client.until("the resumes", () => client.node.machine.vms.size === 3);
    await client.sleep(65_000);
    assert.equal(client.node.machine.vms.size, 3);
  }),
  "space-returns": once(async (client) => {
    const check = await addSandboxes(client);
    const { nodes } = await send(client, "suspend");
    assert.deepEqual(nodes[0]?.sandboxes, [
      { sandbox_id: "unsavable", problem: "frozen in memory: no space for its memory" },
    ]);
    await client.sleep(SUSPENDED_MS);
    client.node.machine.unsavable.clear();
    await client.until("the pause", () => client.node.machine.vms.size === 0);
    client.cutPower();
    await confirm(client, "resume");
    await check();
  }),
  build: atEachStep(async (client, atStep) => {
    await addProject(client);
    const source = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    const { job_id } = await client.core.services.templates.createFromImage(
      source,
      client.context(),
    );
    const readJob = () => client.node.daemon!.state.records.get("job", job_id)!;
    assert.equal(readJob().project, PROJECT);
    let suspending: Promise<unknown> | undefined;
    const end = atStep(/after write.*(job|replica) entry/, () => {
      suspending = send(client, "suspend");
    });
    await client.until("the step", () => suspending !== undefined || readJob().status === "READY");
    end();
    await suspending;
    const { phase } = readJob();
    await client.sleep(SUSPENDED_MS);
    assert.equal(readJob().phase, phase);
    await confirm(client, "resume");
    await client.until("the template", () => readJob().status === "READY");
  }),
  ...Object.fromEntries(WORK.map((name) => [`during-${name}`, during(name)])),
};

export const simulateSuspensions = (kind: string | undefined, seed: number) =>
  simulateCases(SUSPENSION_KINDS, kind, seed, (listCases) => listCases());
