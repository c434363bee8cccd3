/** Every way in which a sandbox gets a guest or its command. */
import type { PauseMode } from "../../../src/domain/index.ts";
import { toCommand } from "../daemon/guest.ts";
import type { Client, GuestState } from "./client.ts";
import {
  NAMED,
  NETWORKS,
  planContainer,
  planPlain,
  toAnonymous,
  useBriefly,
  type ContainerOptions,
} from "./requests.ts";

/** The id of the sandbox that starts. */
export const SUBJECT = "subject";
const OTHER = "other";

export interface StartKind {
  /** Sets the scene. @returns the function that causes the start */
  prepare(client: Client): Promise<() => Promise<unknown>>;
  readonly wanted: GuestState;
  /** No client waits for the start, so the daemon must complete it after any fault. */
  readonly isAutomatic?: boolean;
  /** The start ends a guest, so a failure may leave the sandbox stopped. */
  readonly replacesGuest?: boolean;
  /** The start takes the named volume's disk from a guest that runs no command. */
  readonly takesDisk?: boolean;
  /** A single call of the driver does everything, so no wanted state is stored. */
  readonly isAtomic?: boolean;
  /** The command ends by itself, and must have run once. */
  readonly isShort?: boolean;
  /** The request may succeed only if the main command has started. */
  readonly reportsLaunch?: boolean;
  /** The networks that the sandbox is in, if it exists. */
  readonly networks?: ContainerOptions["networks"];
}

const ANONYMOUS = { mounts: [toAnonymous("own")] };
/** A temporary guest serves a volume that no sandbox writes. */
const READER = { mounts: [{ ...NAMED, read_only: true }] };
const SHARED = { mounts: [NAMED] };
const FULL = { mounts: [...ANONYMOUS.mounts, NAMED], networks: NETWORKS };

type Step = (client: Client, id: string) => Promise<unknown>;

const create =
  (options?: ContainerOptions): Step =>
  async (client, id) =>
    client.sandboxes.run(await planContainer(client, id, options), client.context());
const createPlain: Step = async (client, id) =>
  client.sandboxes.run(await planPlain(client, id), client.context());
const start: Step = ({ sandboxes, context }, id) => sandboxes.start(id, {}, context());
const startIdle: Step = ({ sandboxes, context }, id) =>
  sandboxes.start(id, { idle: true }, context());
const startAttached: Step = ({ core }, id) => core.guests.startPendingMain(id);
const startAsProcess: Step = ({ core }, id) =>
  core.guests.start(id, { command: toCommand({ paths: [], networkCount: 0 }), main: true });
const stop: Step = ({ sandboxes, context }, id) => sandboxes.stop(id, { keep: true }, context());
const pause =
  (mode: PauseMode): Step =>
  ({ sandboxes, context }, id) =>
    sandboxes.pause(id, { mode }, context());
/** The daemon dies before it has stored the pause. */
const pauseAndDie: Step = async (client, id) => {
  client.node.machine.onStep = (step) => {
    if (step === `after driver.pause ${id}`) client.killDaemon();
  };
  await client.attempt(() => pause("filesystem")(client, id));
  await client.awaitDaemon();
};
const resume =
  (boot?: boolean): Step =>
  ({ sandboxes, context }, id) =>
    sandboxes.resume(id, { boot }, context());
const snapshot =
  (mode: PauseMode): Step =>
  ({ core, context }, id) =>
    core.services.snapshots.create(id, { mode }, context());
const findSnapshot = ({ core }: Client) => core.services.snapshots.list().items[0]!.snapshot_id;
const rollBack: Step = (client, id) =>
  client.core.services.snapshots.rollback(
    id,
    { snapshot_id: findSnapshot(client) },
    client.context(),
  );
const restore =
  (options: ContainerOptions): Step =>
  (client, sandbox_id) =>
    client.sandboxes.run(
      { template_id: findSnapshot(client), sandbox_id, node: "self", ...options },
      client.context(),
    );
const fork: Step = async ({ sandboxes, context }, id) => {
  const [copy] = await sandboxes.fork(OTHER, { ids: [id] }, context());
  if (copy?.error) throw new Error(copy.error.detail);
};
const lease: Step = async (client, id) =>
  useBriefly(client, await client.core.guests.lease(id, { boots: true }));
const keepLease: Step = ({ core }, id) => core.guests.lease(id, { boots: true });
const openVolume: Step = async (client) =>
  useBriefly(client, (await client.core.guests.openVolume(NAMED.name)).release);
const endCommand: Step = async (client, id) => client.endCommand(id);
const shutDown: Step = ({ core }) => core.pauseForShutdown(() => undefined);
const reboot: Step = async (client) => client.cutPower();
const onOther =
  (...steps: Step[]): Step =>
  async (client) => {
    for (const step of steps) await step(client, OTHER);
  };
/** Another sandbox has the disk of the named volume, and serves it. */
const runHolder = onOther(create(SHARED), start);

const after = (steps: readonly Step[], last: Step, more: Partial<StartKind> = {}): StartKind => ({
  wanted: "command",
  ...more,
  async prepare(client) {
    for (const step of steps) await step(client, SUBJECT);
    return () => last(client, SUBJECT);
  },
});

const plan =
  (options: ContainerOptions): Step =>
  (client, id) =>
    planContainer(client, id, options);
const creation = (options: ContainerOptions, ...steps: Step[]) =>
  after([...steps, plan(options)], create(options), { wanted: "idle", networks: options.networks });

const AUTOMATIC = { isAutomatic: true };
const LAUNCHING = { reportsLaunch: true };
const RUN_FULL = [runHolder, create(FULL), start];

export const START_KINDS: Readonly<Record<string, StartKind>> = {
  "create-plain": {
    wanted: "command",
    async prepare(client) {
      const request = await planPlain(client, SUBJECT);
      return () => client.sandboxes.run(request, client.context());
    },
  },
  "create-pending": creation({}),
  "create-networks": creation({ networks: NETWORKS }),
  "create-anonymous": creation(ANONYMOUS),
  "create-named": creation({ volumes: [NAMED] }),
  "create-shared": creation(FULL, runHolder),
  "create-rm": creation({ ...ANONYMOUS, delete_when: "stopped" }),
  "create-restored": after([onOther(create(ANONYMOUS), start, snapshot("full"))], restore({})),
  "create-booted": after(
    [onOther(create({ ...ANONYMOUS, networks: NETWORKS }), start, snapshot("full"))],
    restore({ boot: true, networks: NETWORKS }),
    { networks: NETWORKS },
  ),
  fork: after([onOther(create(ANONYMOUS), start)], fork),

  pending: after([create()], startAttached, LAUNCHING),
  "pending-shared": after([runHolder, create(FULL)], start, LAUNCHING),
  "pending-reader": after([create(READER)], start),
  "pending-takes-disk": after([onOther(create(SHARED)), create(SHARED)], start, {
    takesDisk: true,
    replacesGuest: true,
  }),
  "pending-rm": after([create({ ...ANONYMOUS, delete_when: "stopped", lastsMs: 30 })], start, {
    wanted: "absent",
    isShort: true,
  }),

  process: after([create({ main: undefined })], startAsProcess, LAUNCHING),

  stopped: after([create(), start, stop], start, LAUNCHING),
  "stopped-plain": after([createPlain, stop], start),
  "stopped-idle": after([create(), start, stop], startIdle, { wanted: "idle" }),
  "stopped-named": after([create({ volumes: [NAMED] }), start, stop], startAttached),
  "stopped-shared": after([...RUN_FULL, stop], start, LAUNCHING),
  "stopped-takes-disk": after(
    [create(SHARED), start, stop, onOther(create(READER), start)],
    start,
    { takesDisk: true },
  ),
  "stopped-rm": after([create({ ...ANONYMOUS, delete_when: "stopped" }), start, stop], start),
  "stopped-short": after([create({ lastsMs: 30 }), stop], start, {
    wanted: "stopped",
    isShort: true,
  }),
  "stopped-leased": after([create(), start, stop, keepLease], start, { replacesGuest: true }),

  resume: after([...RUN_FULL, pause("full")], resume(), { isAtomic: true }),
  "resume-boot": after([...RUN_FULL, pause("full")], resume(true)),
  "resume-disk": after([create(), start, pause("filesystem")], resume()),
  "resume-unrecorded": after([create(), start, pauseAndDie], resume()),

  policy: after([create({ restart: "always" }), start], endCommand, AUTOMATIC),
  "policy-after-lease": after(
    [create({ restart: "unless-stopped" }), start, stop, keepLease, start],
    endCommand,
    AUTOMATIC,
  ),
  "policy-shared": after(
    [runHolder, create({ ...FULL, restart: "on-failure" }), start],
    endCommand,
    AUTOMATIC,
  ),
  "policy-power-cut": after(
    [create({ ...FULL, restart: "unless-stopped" }), start],
    reboot,
    AUTOMATIC,
  ),
  "host-shutdown": after([create(FULL), start, shutDown], reboot, AUTOMATIC),

  rollback: after([create({ networks: NETWORKS }), snapshot("full"), start], rollBack),
  // After a crash, the job cannot tell whether a rollback to the present snapshot has happened.
  "rollback-again": after([create(), snapshot("full"), start, rollBack], rollBack),
  "rollback-disk": after([create(ANONYMOUS), start, snapshot("filesystem")], rollBack, {
    replacesGuest: true,
  }),
  "rollback-pending": after([create(), start, snapshot("full"), stop, startIdle], rollBack),

  lease: after([create({ ...ANONYMOUS, restart: "unless-stopped" }), start, stop], lease, {
    wanted: "stopped",
  }),
  "volume-guest": after([plan(SHARED)], openVolume, { wanted: "absent" }),
};
