/** Operations that make disks and quotas tight, fill them from guests, and free them again. */
import { setTimeout as sleep } from "node:timers/promises";
import { guestReserveBytes } from "../../../src/daemon/control/disk/space.ts";
import type { SandboxInfo } from "../../../src/domain/index.ts";
import { isRequestError, type Api, type RequestError } from "../client.ts";
import { Finding } from "../finding.ts";
import { runScript } from "../guests.ts";
import { listPlaces, listUndeleted, PART_MIB, writeLargeFile, type Place } from "../large-files.ts";
import {
  isRunning,
  isSharing,
  NODES,
  OPERATOR,
  PROJECTS,
  stopGuest,
  type Model,
  type Sandbox,
} from "../model.ts";
import { chooseObject, type Context, type Operation, type Runner } from "../operation.ts";
import {
  freeLargeFiles,
  hasLargeFiles,
  isNodeShort,
  isProjectShort,
  MIN_QUOTA_MIB,
  recoverNode,
  recoverProject,
} from "../recovery.ts";
import { estimateDisk, estimateTotal, MIB, type Limit } from "../space.ts";
import { awaitSandbox } from "./sandboxes.ts";

/** Beyond the third threshold, twice; within the guests' reserve; beyond the second threshold. */
const FREE_MIB = [40, 70, 130, 260] as const;
const FREE_QUOTA_MIB = [-24, -4, 4, 24, 96] as const;
/** A writer that a limit does not stop within this much is a finding. */
const ENDLESS_MIB = 512;
/** Keeps the sequence fast, and leaves a guest's disk room for an endless writer. */
const MAX_STORED_MIB = 160;
/** What other guests may save while a file is written. */
const MARGIN_MIB = 128;
const NOTE_POLL_MS = 500;

const measureReserve = ({ cluster }: Runner, node: string): number =>
  guestReserveBytes(cluster.limits.measure(node).totalMib * MIB) / MIB;

async function leaveQuota({ cluster: { limits } }: Runner, project: string, freeMib: number) {
  const usedMib = Math.ceil(await limits.readUsedMib(project));
  await limits.setQuota(project, Math.max(MIN_QUOTA_MIB, usedMib + freeMib));
}

const shrinkDisk: Operation = {
  name: "shrink the disk",
  weight: 35,
  routes: [],
  plan({ model, dice, node: drawn }) {
    const node = dice.pick(Object.values(model.sandboxes))?.node ?? drawn;
    // The cluster gives much of a full node's work to the other nodes.
    const nodes = dice.below(2) === 0 ? NODES : [node];
    const freeMib = dice.pick(FREE_MIB);
    return {
      detail: `of ${nodes.join()} to ${freeMib} MiB free`,
      run({ cluster }) {
        for (const one of nodes) cluster.limits.shrink(one, freeMib);
        return Promise.resolve();
      },
    };
  },
};

const setQuota: Operation = {
  name: "set the disk quota",
  weight: 35,
  routes: [],
  plan({ model, dice }) {
    const owners = Object.values(model.sandboxes).flatMap(({ project }) => project || []);
    const project = dice.pick(owners) ?? dice.pick(PROJECTS);
    const freeMib = dice.pick(FREE_QUOTA_MIB);
    return {
      detail: `of ${project} to ${freeMib} MiB free`,
      run: (runner) => leaveQuota(runner, project, freeMib),
    };
  },
};

const liftLimits: Operation = {
  name: "lift the limits",
  weight: 8,
  routes: [],
  plan: () => ({ run: ({ cluster }) => cluster.limits.lift() }),
};

/** The model says neither when a restart policy acts, nor who gets a shared volume's disk. */
const mayBeStopped = (sandbox: Sandbox): boolean => !sandbox.restarts && !isSharing(sandbox);

function chooseWriter(context: Context, accepts: (sandbox: Sandbox) => boolean = () => true) {
  const writers = Object.values(context.model.sandboxes).filter(
    (one) => isRunning(one) && estimateDisk(one) < MAX_STORED_MIB && accepts(one),
  );
  return chooseObject(context, writers);
}

/** Takes the volume every second time that the file fits there, beside its file system's tables. */
function choosePlace({ model, dice }: Context, sandbox: Sandbox, mib: number): Place {
  const [disk, onVolume] = listPlaces(sandbox, model);
  const volume = model.volumes[sandbox.volume ?? ""];
  const usedMib = listUndeleted(volume ?? {}).reduce((sum, file) => sum + file.mib, 0);
  const fits = volume !== undefined && usedMib + mib + PART_MIB < volume.bytes / MIB;
  return (dice.below(2) === 0 && fits ? onVolume : undefined) ?? disk!;
}

/** Writes until the quota stops the guest, or stops a guest that waits for space, as a user would. */
async function writeEndlessly(api: Api, sandbox: Sandbox, place: Place, name: string) {
  const { id, key } = sandbox;
  let refusal: RequestError | undefined;
  const writing = writeLargeFile(api, sandbox, place, name, ENDLESS_MIB, () => refusal);
  const ended = Promise.allSettled([writing]).then(() => true);
  while (!(await Promise.race([ended, sleep(NOTE_POLL_MS, false)]))) {
    const { note = "" } = await api.get<SandboxInfo>("/v1/sandboxes/{id}", id);
    if (!note.includes("waits for space")) continue;
    const result = await runScript(api, id, "true").catch((error: unknown) => error);
    // The node may have freed space by itself.
    if (typeof result === "string") continue;
    if (!isRequestError(result)) throw new Finding("stop", `${key} waits, but has no refusal`);
    refusal = result;
    await api.send("POST /v1/sandboxes/{id}/stop", { params: [id], body: { grace_s: 0 } });
    break;
  }
  return writing;
}

/** The guest must reach a limit that ends its writes, and keep what it has synced. */
async function writeUntilStopped(
  runner: Runner,
  { node, newKey }: Context,
  sandbox: Sandbox,
  place: Place,
): Promise<void> {
  const { cluster, model } = runner;
  const { id, key, project } = sandbox;
  const api = cluster.api(node, project);
  // The node needs its reserve to stop the guest in time.
  const before = cluster.limits.measure(sandbox.node);
  const lackingMib = Math.max(0, measureReserve(runner, sandbox.node) - before.freeMib);
  cluster.limits.setFiller(sandbox.node, before.fillerMib - lackingMib);
  const error = await writeEndlessly(api, sandbox, place, newKey);
  if (error === undefined) throw new Finding("stop", `no limit has stopped ${key}`);
  const { freeMib, quotaMib } = cluster.limits.room;
  const isReached = {
    disk_space_low: freeMib[sandbox.node]! < measureReserve(runner, sandbox.node),
    quota_exceeded: estimateTotal(model, project, "most") > (quotaMib[project] ?? Infinity),
  }[error.code];
  const limit = error.code === "quota_exceeded" ? "quota" : "disk";
  const effect = { quota: "the guest was stopped", disk: "waits for space" }[limit];
  if (isReached !== true || !error.message.includes(effect))
    throw new Finding("stop", `${error.message}, with ${JSON.stringify({ freeMib, quotaMib })}`);
  await awaitSandbox(api, sandbox, "stop", ({ status }) => status === "STOPPED");
  const { end, note } = await api.get<SandboxInfo>("/v1/sandboxes/{id}", id);
  if (limit === "quota" ? end?.exceeded !== "disk_quota" || !note : end?.exceeded !== undefined)
    throw new Finding("stop", `${key} has ${JSON.stringify({ end, note })} after ${error.message}`);
  stopGuest(sandbox);
  cluster.limits.counts[limit]["stopped guests"]++;
}

const writeFile: Operation = {
  name: "write a large file in",
  weight: 35,
  routes: [],
  plan(context) {
    const { dice, node, newKey } = context;
    const sandbox = chooseWriter(context);
    if (sandbox === undefined) return undefined;
    const mib = dice.pick([16, 16, 40]);
    const place = choosePlace(context, sandbox, mib);
    const { key, project } = sandbox;
    return {
      subject: key,
      detail: `${mib} MiB in ${place.dir}`,
      async run(runner) {
        const { limits } = runner.cluster;
        const quotaMib = limits.room.quotaMib[project];
        const leftMib = Math.min(
          limits.measure(sandbox.node).freeMib - measureReserve(runner, sandbox.node),
          quotaMib === undefined ? Infinity : quotaMib - (await limits.readUsedMib(project)),
        );
        if (leftMib > mib + MARGIN_MIB) {
          const api = runner.cluster.api(node, project);
          const error = await writeLargeFile(api, sandbox, place, newKey, mib);
          if (error !== undefined) throw error;
        } else if (mayBeStopped(sandbox)) {
          // Near a limit the model cannot tell whether the file fits, so the guest writes on.
          await writeUntilStopped(runner, context, sandbox, listPlaces(sandbox, runner.model)[0]!);
        }
      },
    };
  },
};

const defineFill = (limit: Limit): Operation => ({
  name: `fill the ${limit} from`,
  weight: 14,
  routes: [],
  plan(context) {
    const isDisk = limit === "disk";
    const sandbox = chooseWriter(
      context,
      (one) => mayBeStopped(one) && (isDisk || one.project !== OPERATOR),
    );
    if (sandbox === undefined) return undefined;
    // A volume counts in the quota by its size.
    const place = choosePlace(context, sandbox, isDisk ? ENDLESS_MIB : Infinity);
    const freeMib = context.dice.pick([16, 48]);
    const { key, node, project } = sandbox;
    return {
      subject: key,
      detail: `in ${place.dir}, with ${freeMib} MiB free`,
      async run(runner) {
        if (isDisk) runner.cluster.limits.shrink(node, measureReserve(runner, node) + freeMib);
        else await leaveQuota(runner, project, freeMib);
        await writeUntilStopped(runner, context, sandbox, place);
      },
    };
  },
});

const listFilled = (model: Model): Sandbox[] =>
  Object.values(model.sandboxes).filter((one) => hasLargeFiles(one, model));

const deleteFiles: Operation = {
  name: "delete the large files of",
  weight: 20,
  routes: [],
  plan(context) {
    const sandbox = chooseObject(context, listFilled(context.model));
    const stops = context.dice.below(3) === 0;
    return (
      sandbox && {
        subject: sandbox.key,
        detail: stops ? "and stop it" : undefined,
        run: (runner) => freeLargeFiles(runner, sandbox.key, stops),
      }
    );
  },
};

export const recover: Operation = {
  name: "delete until everything works",
  weight: 20,
  routes: [],
  plan: () => ({
    async run(runner) {
      for (const project of PROJECTS)
        if (await isProjectShort(runner, project)) await recoverProject(runner, project);
      for (const node of NODES) if (isNodeShort(runner, node)) await recoverNode(runner, node);
    },
  }),
};

export const SPACE_OPERATIONS = [
  ...[shrinkDisk, setQuota, liftLimits, writeFile, deleteFiles, recover],
  defineFill("disk"),
  defineFill("quota"),
];
