/** Operations that create sandboxes. */
import type { SandboxInfo } from "../../../src/domain/index.ts";
import type { Row } from "../../support/daemon.ts";
import { RequestError, type Api } from "../client.ts";
import { chooseContainer, startMain, toContainerFields } from "../containers.ts";
import { VOLUME_PATH } from "../guests.ts";
import {
  copyGuestState,
  exceedsQuota,
  findVolumeUser,
  isRunning,
  isVisible,
  listNeeding,
  mountVolume,
  NODES,
  OPERATOR,
  OWNERS,
  qualify,
  reachesVolume,
  SHARED_VOLUME,
  SHORT_SLEEP_S,
  EMPTY,
  type Model,
  type Source,
} from "../model.ts";
import {
  isSdkRoute,
  onSandbox,
  sdkRoutes,
  toDialect,
  type Action,
  type Context,
  type Operation,
} from "../operation.ts";
import { needs } from "../space.ts";
import { LONG_TIMEOUT_S, refuseUnlessCopyable } from "./sandboxes.ts";
import { followVolume } from "./volumes.ts";

const MAX_SANDBOXES = 6;
/** A limit of their own, because among the others two would rarely run at the same time. */
const MAX_SHARING = 3;
const LONG_SLEEP_S = 3_600;
const BATCH = "POST /v1/sandbox-batches";

export const hasRoomForSandbox = ({ sandboxes }: Model): boolean =>
  Object.keys(sandboxes).length < MAX_SANDBOXES;

/** Under a quota, a request for several sandboxes could succeed in part. */
function chooseCount({ model, dice }: Context, project: string): number {
  const { maxSandboxes, maxMemoryMib } = model.projects[project] ?? {};
  return dice.below(3) === 0 && (maxSandboxes ?? maxMemoryMib) === undefined ? 2 : 1;
}

interface Started {
  readonly sandbox?: Row;
  readonly error?: { code: string; error_code?: string };
}

/** Reads the new sandboxes from /v1, because the responses of other APIs name no node. */
async function readStarted(api: Api, route: string, results: readonly Started[]) {
  const { error } = results.find((result) => result.error) ?? {};
  const ids = results.flatMap(({ sandbox }) => sandbox?.sandbox_id ?? sandbox?.sandboxID ?? []);
  if (error) {
    // The space may suffice for only one sandbox of a batch, which the model has as one action.
    for (const id of ids) await api.send("DELETE /v1/sandboxes/{id}", { params: [id as string] });
    throw new RequestError(route, error.error_code ?? error.code, JSON.stringify(results));
  }
  return Promise.all(ids.map((id) => api.get<SandboxInfo>("/v1/sandboxes/{id}", id as string)));
}

/** The options that only /v1 has. All projects use the same few names. */
function chooseOptions(
  { dice, route }: Context,
  source: Source,
  caller: string,
  hasVolume: boolean,
) {
  const sometimes = <Value>(value: Value, oneIn: number) =>
    dice.below(oneIn) === 0 && !isSdkRoute(route) ? value : undefined;
  const isAnywhere = source.kind === "template" && !hasVolume;
  const durable = sometimes(true, 2);
  return {
    name: sometimes(route === BATCH ? undefined : dice.pick(["one", "two", "three"]), 2),
    node: sometimes(isAnywhere ? dice.pick(NODES) : undefined, 2),
    durable,
    // Checkpoints seal layers, whose merges then run beside the other operations.
    checkpoint_every_s: sometimes(durable && 5, 3),
    sleep_after_s: sometimes(SHORT_SLEEP_S, 4),
    on_timeout: sometimes("pause", 2),
    boot: sometimes(source.kind === "snapshot", 3),
    disk_sync: sometimes(false, 4),
    // Under a quota, the model could not tell which of several sandboxes run again.
    restart: sometimes(caller === OPERATOR ? "unless-stopped" : undefined, 2),
    max_memory: sometimes(source.isOnDemand ? "512Mi" : undefined, 2),
    ...(source.needsSize && { cpus: 1, memory: `${source.memoryMib}Mi` }),
  };
}

function planStart(context: Context, shares = false): Action<SandboxInfo[]> | undefined {
  const { model, dice, route, newKey } = context;
  const named = context.isByOwner ? model.sources[context.subject ?? ""] : undefined;
  const source = named ?? dice.pick(Object.values(model.sources));
  const isFull = shares
    ? listNeeding(model, SHARED_VOLUME).length >= MAX_SHARING
    : !hasRoomForSandbox(model);
  if (source === undefined || isFull) return undefined;
  if (source.needsSize && isSdkRoute(route)) return undefined;
  const drawn = source.isShared || dice.below(8) === 0 ? dice.pick(OWNERS) : source.project;
  const caller = shares ? OPERATOR : (named?.project ?? drawn);
  const own = Object.values(model.volumes).filter(
    ({ project, key }) => project === caller && (key === SHARED_VOLUME) === shares,
  );
  const volume =
    source.kind === "template" && (shares || dice.below(2) === 0) ? dice.pick(own) : undefined;
  if (shares && !reachesVolume(model, { volume: volume?.key })) return undefined;
  const mounts = volume && [{ name: volume.name, path: VOLUME_PATH }];
  const options = {
    ...chooseOptions(context, source, caller, volume !== undefined && !shares),
    // The model knows neither which restarting sandbox gets the disk, nor when a server is idle.
    ...(shares && { restart: undefined, sleep_after_s: LONG_SLEEP_S }),
  };
  const count = route === BATCH && !volume ? chooseCount(context, caller) : 1;
  const keys = [newKey, `${newKey}-2`].slice(0, count);
  // A snapshot has its command already, and a pending command would delay a shared volume's fetch.
  const takesContainer =
    !isSdkRoute(route) && source.kind === "template" && source.container === undefined && !shares;
  const container = takesContainer && dice.below(2) === 0 ? chooseContainer(dice) : undefined;
  const body = isSdkRoute(route)
    ? { templateID: source.id, timeout: LONG_TIMEOUT_S, volumeMounts: mounts }
    : {
        template_id: source.id,
        [shares ? "mounts" : "volumes"]: mounts,
        ...options,
        ...(container && toContainerFields(container, source.memoryMib)),
        ...(route === BATCH && { count }),
      };
  return {
    caller,
    detail: `${keys.join()} from ${source.key} ${JSON.stringify({ ...options, container, volume: volume?.key })}`,
    changes: [...keys, volume?.key, options.name && `name ${qualify(caller, options.name)}`],
    uses: [source.key],
    need: {
      nodes: options.node && !volume ? [options.node] : NODES,
      mib: options.boot || source.isOnDemand || volume ? needs.transfer(source, [], volume).mib : 0,
      project: caller,
      isNew: true,
    },
    async follow(api, now) {
      const started = now.sandboxes[newKey];
      // A shared volume's node is only preferred.
      if (shares && started && !options.node)
        started.node = (await api.get<SandboxInfo>("/v1/sandboxes/{id}", started.id)).node_id;
      await followVolume(api, now, volume?.key);
    },
    async send(api) {
      const text = String(await api.download(route, { body })).trim();
      const results =
        route === BATCH
          ? text.split("\n").map((line) => JSON.parse(line) as Started)
          : [{ sandbox: JSON.parse(text) as Row }];
      const started = await readStarted(api, route, results);
      if (container) await Promise.all(started.map(({ sandbox_id }) => startMain(api, sandbox_id)));
      return started;
    },
    refusals(now) {
      const current = now.sources[source.key];
      const isTaken = Object.values(now.sandboxes).some(
        ({ project, name }) => project === caller && name !== undefined && name === options.name,
      );
      return [
        (current === undefined || !isVisible(caller, current)) && "template_not_found",
        current === undefined && source.kind === "snapshot" && "snapshot_not_found",
        isTaken && "sandbox_already_exists",
        exceedsQuota(now, caller, source.memoryMib) && "quota_exceeded",
        !!volume && !now.volumes[volume.key] && "volume_not_found",
        !!volume && !shares && !!findVolumeUser(now, volume.key) && "volume_in_use",
      ];
    },
    apply(now, started) {
      const current = now.sources[source.key]!;
      const project = caller === OPERATOR ? {} : now.projects[caller]!;
      const timeouts = { v1: "none", cube: "none", e2b: "fixed", cubeapi: "idle" } as const;
      for (const [index, key] of keys.entries()) {
        const { sandbox_id: id, node_id, max_memory_mib } = started[index]!;
        now.sandboxes[key] = {
          ...copyGuestState(current),
          ...(options.disk_sync === false && { skipsSync: true }),
          ...(options.boot && { memory: [EMPTY] }),
          ...(container && { container }),
          ...(current.container &&
            current.isWithoutMemory &&
            !options.boot && { container: "unknown" }),
          restarts: options.restart !== undefined,
          key,
          id,
          project: caller,
          name: options.name,
          node: options.node ?? now.volumes[volume?.key ?? ""]?.node ?? node_id,
          status: "RUNNING",
          source: source.key,
          volume: volume?.key,
          isDurable: options.durable ?? current.isDurable ?? project.isDurable,
          sleepAfterS: options.sleep_after_s ?? current.sleepAfterS ?? project.sleepAfterS,
          timeout: timeouts[toDialect(route)],
          pausesAtTimeout: options.on_timeout === "pause",
          maxMemoryMib: max_memory_mib ?? current.memoryMib,
        };
        mountVolume(now, now.sandboxes[key]);
      }
    },
  };
}

export const runSandbox: Operation = {
  name: "run",
  weight: 90,
  routes: ["POST /v1/sandboxes", BATCH, ...sdkRoutes("POST", "/sandboxes")],
  plan: planStart,
};

const runSharing: Operation = {
  name: "run with a shared volume",
  weight: 40,
  routes: ["POST /v1/sandboxes"],
  // A volume that is busy at that moment would be served instead of fetched.
  isExclusive: true,
  plan: (context) => planStart(context, true),
};

const forkSandbox = onSandbox<SandboxInfo[]>({
  name: "fork",
  weight: 20,
  routes: ["POST /v1/sandboxes/{id}/fork", "POST /e2b/sandboxes/{id}/fork"],
  accepts: (_sandbox, { model }) => hasRoomForSandbox(model),
  prefers: (sandbox) => isRunning(sandbox) && sandbox.volume === undefined,
  plan(origin, { route, newKey }) {
    const body = { [isSdkRoute(route) ? "timeout" : "timeout_s"]: LONG_TIMEOUT_S };
    return {
      detail: `to ${newKey}`,
      changes: [newKey],
      need: needs.copy(origin),
      async send(api) {
        const forks = await api.send<Started[] | { items: Started[] }>(route, {
          params: [origin.id],
          body,
        });
        return readStarted(api, route, "items" in forks ? forks.items : forks);
      },
      refusals: (sandbox, model) => [
        ...refuseUnlessCopyable(sandbox, route),
        exceedsQuota(model, sandbox.project, sandbox.memoryMib) && "quota_exceeded",
      ],
      apply(sandbox, model, [fork]) {
        const own = { key: newKey, id: fork!.sandbox_id, name: undefined, address: undefined };
        model.sandboxes[newKey] = { ...structuredClone(sandbox), ...own, timeout: "fixed" };
      },
    };
  },
});

export const START_OPERATIONS = [runSandbox, runSharing, forkSandbox];
