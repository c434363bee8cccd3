/** The scenario `held-names`: requests for an id or name that an unfinished request holds. */
import assert from "node:assert/strict";
import {
  AppError,
  CREATION_IN_PROGRESS,
  LIMITS,
  isAppError,
  isCreationInProgress,
} from "../../src/domain/index.ts";
import { simulateCases, type Case } from "./case-series.ts";
import { listClients } from "./shutdown/kinds.ts";
import { createStartScenario, type Client } from "./starts/client.ts";
import { planContainer, planPlain } from "./starts/requests.ts";

type Request = (client: Client, name: string) => Promise<unknown>;
type Method = (...input: unknown[]) => Promise<unknown>;

interface Kind {
  /** The result of a request for a name that an object has. */
  readonly taken: string;
  /** @returns the first request, and the second if that is different */
  prepare(client: Client): Promise<readonly [Request, Request?]>;
  /** A method that the first request calls while it holds the name. Absent if one write decides. */
  readonly step?: (client: Client) => readonly [object, string];
  /** The first request is already being undone at that step. */
  readonly isDoomed?: boolean;
}

const DONE = "done";
const getDaemon = ({ node }: Client) => node.daemon!;

const toResult = (request: Promise<unknown>): Promise<string> =>
  request.then(
    () => DONE,
    (error: unknown) => {
      if (!isAppError(error)) throw error;
      return isCreationInProgress(error) && error.row.retryable ? CREATION_IN_PROGRESS : error.code;
    },
  );

/** Starts a request, and stops it at the step. @returns the function that lets it fail or go on */
async function holdName(client: Client, kind: Kind, request: () => Promise<unknown>) {
  const [object, name] = kind.step!(client) as [Record<string, Method>, string];
  const method = object[name]!;
  let resume: ((fails: boolean) => void) | undefined;
  object[name] = async (...input) => {
    object[name] = method;
    if (await new Promise((resolve) => (resume = resolve))) throw new AppError("quota_exceeded");
    return method.apply(object, input);
  };
  const result = toResult(request());
  await client.until(`the step ${name}`, () => resume !== undefined);
  return (fails: boolean): Promise<string> => {
    resume?.(fails && kind.isDoomed !== true);
    return result;
  };
}

const createVolume: Request = ({ core, context }, name) =>
  core.services.volumes.create({ name, node: "self" }, context());

/** Every node has the template when this resolves. */
async function prepareStarts(client: Client) {
  const request = { ...(await planPlain(client, "")), sandbox_id: undefined };
  await client.sleep(2_000);
  return ({ sandboxes, context }: Client, fields: object = {}) =>
    sandboxes.run({ ...request, ...fields }, context());
}

const toStartKind = (field: string): Kind => ({
  taken: "sandbox_already_exists",
  step: (client) => [getDaemon(client).runtime.driver, "restore"],
  async prepare(client) {
    const start = await prepareStarts(client);
    return [(at, name) => start(at, { [field]: name })];
  },
});

const toRecordKind = (taken: string, request: Request): Kind => ({
  taken,
  prepare: async () => [request],
});

const KINDS: Readonly<Record<string, Kind>> = {
  volume: {
    taken: "volume_already_exists",
    step: (client) => [getDaemon(client).state.volumes, "create"],
    prepare: async () => [createVolume],
  },
  "sandbox-id": toStartKind("sandbox_id"),
  "sandbox-name": toStartKind("name"),
  rename: {
    taken: "sandbox_already_exists",
    step: (client) => [getDaemon(client).runtime.sandboxes, "changeSettings"],
    async prepare(client) {
      const start = await prepareStarts(client);
      return [
        async (at, name) => at.sandboxes.changeSettings((await start(at)).sandbox_id, { name }),
      ];
    },
  },
  "step-after-boot": {
    taken: "sandbox_already_exists",
    step: (client) => [getDaemon(client).runtime.sandboxes, "remove"],
    isDoomed: true,
    async prepare(client) {
      const request = await planContainer(client, "");
      await client.sleep(2_000);
      const start =
        (networks?: { name: string }[]): Request =>
        ({ sandboxes, context }, sandbox_id) =>
          sandboxes.run({ ...request, sandbox_id, networks }, context());
      const failLater: Request = async (at, name) => {
        const { networks } = at.core.services;
        const { driver } = getDaemon(at).runtime;
        const restore = driver.restore.bind(driver);
        await networks.create({ name }, at.context());
        driver.restore = async (...input) => {
          driver.restore = restore;
          await networks.delete(name, at.context());
          return restore(...input);
        };
        return start([{ name }])(at, name);
      };
      return [failLater, start()];
    },
  },
  token: toRecordKind("access_token_name_taken", ({ core, context }, name) =>
    core.services.accessTokens.create({ name, role: "read" }, context()),
  ),
  network: toRecordKind("network_already_exists", ({ core, context }, name) =>
    core.services.networks.create({ name }, context()),
  ),
  secret: toRecordKind("secret_already_exists", ({ core, context }, name) =>
    core.services.secrets.create({ name, value: "value", hosts: ["api.example"] }, context()),
  ),
  project: toRecordKind("project_name_taken", ({ core, context }, name) =>
    core.services.projects.create({ name }, context()),
  ),
};

/** Node b holds the names, so the second request comes from a lower id, b itself, and a higher id. */
async function checkHeld(clients: readonly Client[], kind: Kind, first: Request, second: Request) {
  const holder = clients[1]!;
  for (const client of clients) {
    for (const fails of kind.isDoomed === true ? [true] : [true, false]) {
      const name = `${fails ? "refused" : "created"}-${client.node.name}`;
      const end = await holdName(holder, kind, () => first(holder, name));
      const waiting = toResult(second(client, name));
      // Longer than members remember a claim.
      await client.sleep(12_000);
      assert.equal((await end(fails)) === DONE, !fails, name);
      assert.equal(await waiting, fails ? DONE : kind.taken, name);
    }
  }
}

async function checkLimit(clients: readonly Client[], kind: Kind, first: Request, second: Request) {
  const holder = clients[1]!;
  const { world } = holder.sim;
  await holdName(holder, kind, () => first(holder, "slow"));
  const beganMs = world.now;
  const results = await Promise.all(clients.map((client) => toResult(second(client, "slow"))));
  assert.deepEqual(results, Array(3).fill(CREATION_IN_PROGRESS));
  assert.ok(Math.abs(world.now - beganMs - LIMITS.nameWaitMs) < 2_000, "the wait is not its limit");
}

async function checkCrash(clients: readonly Client[], kind: Kind, first: Request, second: Request) {
  const [other, holder] = clients as [Client, Client];
  const { sim } = holder;
  await holdName(holder, kind, () => first(holder, "crashed"));
  const waiting = toResult(second(other, "crashed"));
  await other.sleep(1_000);
  holder.killDaemon();
  assert.equal(await waiting, DONE, "after the holder's restart");

  await other.sleep(5_000);
  await holdName(holder, kind, () => first(holder, "lost"));
  const beganMs = sim.world.now;
  const abandoned = toResult(second(other, "lost"));
  await other.sleep(1_000);
  sim.kill(holder.node, 60_000, 60_000);
  assert.equal(await abandoned, CREATION_IN_PROGRESS);
  assert.ok(sim.world.now - beganMs < LIMITS.nameWaitMs, "a request waits for a node that is down");
  await holder.awaitDaemon();
  await other.sleep(5_000);
  await second(other, "lost");
}

async function checkOneWinner(clients: readonly Client[], { taken }: Kind, request: Request) {
  const requests = [...clients, ...clients].map((client) => toResult(request(client, "same")));
  const expected = [DONE, ...Array<string>(5).fill(taken)];
  assert.deepEqual((await Promise.all(requests)).sort(), expected.sort());
}

function toCase(kind: Kind): Case {
  const script = async (client: Client) => {
    const clients = listClients(client);
    const isReady = (one: Client) =>
      getDaemon(one)
        .state.nodes.all()
        .filter(({ healthy }) => healthy).length === 3;
    await client.until("the members", () => clients.every(isReady));
    const [first, second = first] = await kind.prepare(client);
    await checkOneWinner(clients, kind, second);
    if (kind.step === undefined) return;
    await checkHeld(clients, kind, first, second);
    await checkLimit(clients, kind, first, second);
    // A creation that a crash interrupts after the boot is continued.
    if (kind.isDoomed !== true) await checkCrash(clients, kind, first, second);
  };
  return { title: "only an object takes a name", scenario: createStartScenario(script, 3) };
}

export const simulateHeldNames = (kind: string | undefined, seed: number) =>
  simulateCases(KINDS, kind, seed, (one) => [toCase(one)]);
