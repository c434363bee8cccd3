/**
 * The scenario `start-races`: in each round, clients send overlapping requests for sandboxes that
 * share a volume and networks. Daemons and workers die at random steps, also while they recover.
 */
import { hasRestartPolicy } from "../../../src/domain/index.ts";
import { createStartScenario, type Client, type GuestState, type Response } from "./client.ts";
import { deleteAll, settle } from "./invariants.ts";
import { NAMED, NETWORKS, planContainer, toAnonymous, useBriefly } from "./requests.ts";

const IDS = ["first", "second", "third"];
const ROUNDS = 12;
/** Faults go on for this long after the last response, while the daemon continues its starts. */
const RECOVERY_MS = 1_500;

const ACTIONS = {
  start: ({ sandboxes, context }, id) => sandboxes.start(id, {}, context()),
  attach: ({ core }, id) => core.guests.startPendingMain(id),
  resume: ({ sandboxes, context, sim }, id) =>
    sandboxes.resume(id, { boot: sim.world.chance.happens(0.5) }, context()),
  stop: ({ sandboxes, context }, id) => sandboxes.stop(id, { grace_s: 1 }, context()),
  delete: ({ sandboxes, context }, id) => sandboxes.delete(id, context(), { volumes: true }),
  pause: ({ sandboxes, context, sim }, id) =>
    sandboxes.pause(
      id,
      { mode: sim.world.chance.pick(["full", "filesystem"] as const) },
      context(),
    ),
  lease: async (client, id) =>
    useBriefly(client, await client.core.guests.lease(id, { boots: true })),
  open: async (client) =>
    useBriefly(client, (await client.core.guests.openVolume(NAMED.name)).release),
  exit: async (client, id) => client.endCommand(id),
  async create(client, id) {
    const { chance } = client.sim.world;
    const request = await planContainer(client, id, {
      mounts: [
        toAnonymous(client.context().requestId),
        ...chance.pick([[], [NAMED], [{ ...NAMED, read_only: true }]]),
      ],
      networks: NETWORKS.slice(chance.below(3)),
      ...chance.pick([{}, { restart: "unless-stopped" }, { delete_when: "stopped" }] as const),
    });
    return client.sandboxes.run(request, client.context());
  },
} satisfies Record<string, (client: Client, id: string) => Promise<unknown>>;
type Action = keyof typeof ACTIONS;

const FIRST: Record<GuestState, readonly Action[]> = {
  absent: ["create"],
  idle: ["start", "attach"],
  stopped: ["start", "start", "attach", "lease"],
  paused: ["resume"],
  command: ["exit", "exit", "stop", "pause", "open"],
};
const LATER: readonly Action[] = ["start", "stop", "stop", "delete", "pause", "lease", "open"];

interface Sent {
  readonly action: Action;
  readonly began: number;
  readonly ended: number;
  readonly response: Response;
}

interface Round {
  readonly id: string;
  readonly before: GuestState;
  readonly sent: readonly Sent[];
}

async function sendRequests(client: Client, id: string): Promise<Round> {
  const { world } = client.sim;
  const { chance } = world;
  const send = async (action: Action, index: number): Promise<Sent> => {
    await client.sleep(chance.between(0, index === 0 ? 50 : 300));
    const began = world.now;
    const response = await client.attempt(() => {
      world.note(`request: ${action} ${id}`);
      return ACTIONS[action](client, id);
    });
    world.note(`${response}: ${action} ${id}`);
    world.count(`${action} ${response}`);
    return { action, began, ended: world.now, response };
  };
  const before = client.observe(id);
  const actions = [chance.pick(FIRST[before]), chance.pick(LATER), chance.pick(LATER)];
  return { id, before, sent: await Promise.all(actions.slice(0, chance.below(4)).map(send)) };
}

const isStart = ({ action }: Sent) => action === "start" || action === "attach";

/** @param mayIdle the sandbox was created with a pending command, and no start has succeeded since */
function judge(
  client: Client,
  { id, before, sent }: Round,
  mayIdle: boolean,
  hadPowerCut: boolean,
) {
  const state = client.observe(id);
  const has = (...actions: Action[]) => sent.some(({ action }) => actions.includes(action));
  const done = sent.filter(({ response }) => response === "done");
  const starts = sent.filter((request) => isStart(request) || request.action === "resume");
  if (done.some(({ action }) => action === "delete") && state !== "absent")
    return `${id} was deleted, and is ${state}`;
  const isStopped = done.some(
    ({ action, began }) => action === "stop" && starts.every(({ ended }) => ended <= began),
  );
  if (isStopped && state === "command") return `${id} runs after its stop`;
  if (state === "idle" && !mayIdle) return `${id} has a guest, and runs nothing`;
  const restarts = client.sandboxes.listLocal(id).some(hasRestartPolicy);
  if (state === "command" && before !== "command" && starts.length === 0)
    return `${id} runs without a start`;
  const mayEnd = has("stop", "delete", "pause") || (!restarts && (hadPowerCut || has("exit")));
  if ((before === "command" || done.some(isStart)) && !mayEnd && state !== "command")
    return `${id} should run its command, and is ${state}`;
  return undefined;
}

export const startRaces = createStartScenario(async (client) => {
  const { machine } = client.node;
  const { world } = client.sim;
  const { chance } = world;
  await planContainer(client, "", { mounts: [NAMED], networks: NETWORKS });
  const pending = new Set<string>();
  for (let count = 0; count < ROUNDS; count++) {
    const faultRate = chance.pick([0, 0.01, 0.04]);
    let hadPowerCut = false;
    world.note(`round ${count}: ${IDS.map((id) => client.observe(id)).join(", ")}`);
    machine.onStep = () => {
      if (!chance.happens(faultRate)) return;
      const victim = chance.pick(["daemon", "daemon", "worker", "worker", "host"]);
      world.count(`deaths of a ${victim}`);
      hadPowerCut ||= victim === "host";
      if (victim === "worker") machine.worker?.kill();
      else if (victim === "daemon") client.killDaemon();
      else client.cutPower();
    };
    const rounds = await Promise.all(IDS.map((id) => sendRequests(client, id)));
    await client.sleep(RECOVERY_MS);
    machine.onStep = undefined;
    // A paused sandbox keeps its disks, and so holds back the starts that need them.
    await client.awaitDaemon();
    for (const [index, round] of rounds.entries()) {
      const { id, before, sent } = round;
      if (before === "absent") pending.add(id);
      if (sent.some((request) => isStart(request) && request.response === "done"))
        pending.delete(id);
      if (!machine.paused.get(id)?.sandbox.volumes?.some(({ name }) => name === NAMED.name))
        continue;
      const began = world.now;
      const response = await client.attempt(() => ACTIONS.resume(client, id));
      rounds[index] = {
        ...round,
        sent: [...sent, { action: "resume", began, ended: world.now, response }],
      };
    }
    await settle(client, () =>
      rounds.map((round) => judge(client, round, pending.has(round.id), hadPowerCut)).find(Boolean),
    );
    for (const id of IDS) if (!["idle", "paused"].includes(client.observe(id))) pending.delete(id);
  }
  await deleteAll(client);
});
