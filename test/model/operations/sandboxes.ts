/** Operations that change the status, the settings or the node of a sandbox. */
import type { SandboxInfo } from "../../../src/domain/index.ts";
import type { Api } from "../client.ts";
import { awaitAgreement } from "../finding.ts";
import { endLoad } from "../guests.ts";
import {
  EMPTY,
  exceedsQuota,
  fallsAsleep,
  findVolumeUser,
  isRunning,
  isSharing,
  listUsing,
  mountVolume,
  NODES,
  reachesVolume,
  remove,
  stopGuest,
  type Model,
  type Sandbox,
} from "../model.ts";
import {
  chooseObject,
  isSdkRoute,
  onSandbox,
  sdkRoutes,
  toDialect,
  type Operation,
  type Refusals,
  type Runner,
} from "../operation.ts";
import { needs } from "../space.ts";
import { followVolume } from "./volumes.ts";

/** Longer than any sequence. */
export const LONG_TIMEOUT_S = 80_000;
const SET_TIMEOUT = "PUT /v1/sandboxes/{id}/timeout";

/** For the SDKs a stopped sandbox is gone. */
const refuseStopped = ({ status }: Sandbox, route: string): Refusals =>
  status === "STOPPED" ? ["wrong_status", isSdkRoute(route) && "sandbox_not_found"] : [];

export const refuseUnlessRunning = (sandbox: Sandbox, route: string): Refusals =>
  sandbox.status === "PAUSED" ? ["wrong_status"] : refuseStopped(sandbox, route);

/** For forks, snapshots, commits and rollbacks. */
export const refuseUnlessCopyable = (sandbox: Sandbox, route: string): Refusals => [
  ...refuseUnlessRunning(sandbox, route),
  sandbox.volume !== undefined && "sandbox_has_volumes",
];

const refuseOverQuota = (sandbox: Sandbox, model: Model) =>
  !isRunning(sandbox) &&
  exceedsQuota(model, sandbox.project, sandbox.memoryMib) &&
  "quota_exceeded";

/** The volume of a stopped sandbox may have been deleted or moved. */
function findLocalVolume({ volume: key = "", node }: Sandbox, model: Model) {
  const volume = model.volumes[key];
  return volume?.node === node ? volume : undefined;
}

export const deleteSandbox = onSandbox({
  name: "delete sandbox",
  weight: 20,
  routes: ["DELETE /v1/sandboxes/{id}", ...sdkRoutes("DELETE", "/sandboxes/{id}")],
  isRepeatable: true,
  plan: () => ({ apply: ({ key }, model) => remove(model.sandboxes, key) }),
});

const definePause = (name: string, weight: number, memory: boolean) =>
  onSandbox({
    name,
    weight,
    routes: ["POST /v1/sandboxes/{id}/pause", ...sdkRoutes("POST", "/sandboxes/{id}/pause")],
    isRepeatable: true,
    prefers: isRunning,
    plan: (paused, { route, model }) => ({
      need: {
        ...needs.save(paused, model),
        // Without memory, only a checkpoint takes more of the quota.
        ...(!memory && !paused.isDurable && { project: undefined }),
      },
      body: isSdkRoute(route) ? { memory } : { mode: memory ? "full" : "filesystem" },
      refusals: (sandbox) => refuseUnlessRunning(sandbox, route),
      apply(sandbox) {
        sandbox.status = "PAUSED";
        sandbox.isWithoutMemory = !memory;
        if (!memory) sandbox.memory = [EMPTY];
      },
    }),
  });
export const pauseSandbox = definePause("pause", 22, true);

const RESUME = "POST /v1/sandboxes/{id}/resume";

const defineResume = (name: string, weight: number, boot: boolean, routes: string[]) =>
  onSandbox({
    name,
    weight,
    routes,
    isRepeatable: true,
    prefers: ({ status }) => status === "PAUSED",
    plan: (paused, { route }) => ({
      need: boot || paused.isWithoutMemory ? needs.boot(paused) : undefined,
      body: isSdkRoute(route) ? { timeout: LONG_TIMEOUT_S } : { boot },
      refusals: (sandbox, model) => [
        ...refuseStopped(sandbox, route),
        refuseOverQuota(sandbox, model),
        isRunning(sandbox) && route === "POST /cubeapi/sandboxes/{id}/resume" && "wrong_status",
      ],
      apply(sandbox) {
        if (isRunning(sandbox)) return;
        sandbox.status = "RUNNING";
        if (boot) sandbox.memory = [EMPTY];
        if (isSdkRoute(route)) sandbox.timeout = toDialect(route) === "e2b" ? "fixed" : "idle";
      },
    }),
  });
export const resumeSandbox = defineResume("resume", 40, false, [
  RESUME,
  ...sdkRoutes("POST", "/sandboxes/{id}/resume"),
  ...sdkRoutes("POST", "/sandboxes/{id}/connect"),
]);

export const stopSandbox = onSandbox({
  name: "stop",
  weight: 10,
  routes: ["POST /v1/sandboxes/{id}/stop"],
  isRepeatable: true,
  prefers: isRunning,
  plan: (_sandbox, { dice }) => ({
    body: { grace_s: dice.below(2) },
    refusals: ({ status }) => [status === "PAUSED" && "wrong_status"],
    apply: stopGuest,
  }),
});

export const startSandbox = onSandbox({
  name: "start",
  weight: 15,
  routes: ["POST /v1/sandboxes/{id}/start"],
  isRepeatable: true,
  prefers: ({ status }) => status === "STOPPED",
  // A start that the quota refuses may have fetched its volume already.
  accepts: (sandbox, { model }) =>
    isSharing(sandbox)
      ? reachesVolume(model, sandbox)
      : !sandbox.volume || !!findLocalVolume(sandbox, model) || !refuseOverQuota(sandbox, model),
  plan: (stopped, { model: before }) => ({
    body: { timeout_s: LONG_TIMEOUT_S },
    need: needs.start(stopped, before),
    follow: (api, model) => followVolume(api, model, stopped.volume),
    refusals: (sandbox, model) => [
      sandbox.status !== "STOPPED" && "wrong_status",
      refuseOverQuota(sandbox, model),
      !!sandbox.volume && !model.volumes[sandbox.volume] && "volume_not_found",
      !!sandbox.volume &&
        !isSharing(sandbox) &&
        !!findVolumeUser(model, sandbox.volume) &&
        "volume_in_use",
    ],
    apply(sandbox, model) {
      sandbox.status = "RUNNING";
      mountVolume(model, sandbox);
      sandbox.timeout = "fixed";
    },
  }),
});

const defineMove = (name: string, weight: number, shares: boolean) =>
  onSandbox({
    name,
    weight,
    routes: ["POST /v1/sandboxes/{id}/move"],
    // A served volume follows in a second move, which a kill or another operation may prevent.
    isRepeatable: !shares,
    isExclusive: shares,
    accepts: (sandbox) => isSharing(sandbox) === shares,
    caller: "operator",
    plan(moved, { dice, model: before }) {
      const node = dice.pick(NODES.filter((other) => other !== moved.node))!;
      return {
        need: needs.transfer(moved, [moved.node, node], before.volumes[moved.volume ?? ""]),
        follow: shares ? (api, model) => followVolume(api, model, moved.volume) : undefined,
        body: { node },
        apply(sandbox, model) {
          const volume = findLocalVolume(sandbox, model);
          sandbox.node = node;
          if (volume === undefined) return;
          const isUsed = listUsing(model, volume.key).some((one) => one.node === volume.node);
          if (!isUsed || findVolumeUser(model, volume.key) === sandbox) volume.node = node;
        },
      };
    },
  });

const resizeSandbox = onSandbox({
  name: "resize sandbox",
  weight: 8,
  routes: ["POST /v1/sandboxes/{id}/resize"],
  isRepeatable: true,
  // No list shows which size a simultaneous snapshot has got.
  isExclusive: true,
  accepts: ({ memoryMib }) => memoryMib < 384,
  prefers: (sandbox) => isRunning(sandbox) && sandbox.memoryMib < sandbox.maxMemoryMib,
  plan({ memoryMib }, { route }) {
    const wanted = memoryMib + 128;
    return {
      body: { memory: `${wanted}Mi` },
      refusals: (sandbox, model) => [
        ...refuseUnlessRunning(sandbox, route),
        wanted > sandbox.maxMemoryMib && "size_unavailable",
        exceedsQuota(model, sandbox.project, wanted - sandbox.memoryMib, 0) && "quota_exceeded",
      ],
      apply: (sandbox) => (sandbox.memoryMib = wanted),
    };
  },
});

const setNetwork = onSandbox({
  name: "set network rules",
  weight: 4,
  routes: ["PUT /v1/sandboxes/{id}/network", "PUT /e2b/sandboxes/{id}/network"],
  isRepeatable: true,
  prefers: isRunning,
  plan(_sandbox, { route, dice }) {
    const denied = `192.0.2.${4 * dice.below(64)}/30`;
    return {
      body: { [isSdkRoute(route) ? "denyOut" : "deny_out"]: [denied] },
      refusals: (sandbox) => refuseUnlessRunning(sandbox, route),
      apply: (sandbox) => (sandbox.deniedNetworks = [...(sandbox.deniedNetworks ?? []), denied]),
    };
  },
});

const setTimeout = onSandbox({
  name: "set timeout",
  weight: 8,
  routes: [
    SET_TIMEOUT,
    ...sdkRoutes("POST", "/sandboxes/{id}/timeout"),
    ...sdkRoutes("POST", "/sandboxes/{id}/refreshes"),
  ],
  isRepeatable: true,
  prefers: isRunning,
  plan(_sandbox, { route }) {
    const isRefresh = route.endsWith("/refreshes");
    const field = isRefresh ? "duration" : isSdkRoute(route) ? "timeout" : "timeout_s";
    return {
      body: { [field]: LONG_TIMEOUT_S },
      refusals: (sandbox) => refuseStopped(sandbox, route),
      apply(sandbox) {
        if (toDialect(route) === "cubeapi") sandbox.timeout = "idle";
        else if (!isRefresh || !isRunning(sandbox)) sandbox.timeout = "fixed";
      },
    };
  },
});

const setPausedRetention = onSandbox({
  name: "set paused retention",
  weight: 2,
  routes: ["PUT /e2b/sandboxes/{id}/paused-retention"],
  isRepeatable: true,
  plan: (_sandbox, { route }) => ({
    body: { pausedRetentionSeconds: LONG_TIMEOUT_S },
    refusals: (sandbox) => refuseStopped(sandbox, route),
    apply: () => undefined,
  }),
});

const timeOut: Operation = {
  name: "time out",
  weight: 3,
  routes: [SET_TIMEOUT],
  plan(context) {
    const sandbox = chooseObject(context, Object.values(context.model.sandboxes).filter(isRunning));
    if (sandbox === undefined) return undefined;
    const { key, id, project, pausesAtTimeout } = sandbox;
    const need = needs.save(sandbox, context.model);
    return {
      subject: key,
      need: pausesAtTimeout ? need : undefined,
      async run(runner) {
        const { cluster, model } = runner;
        const api = cluster.api(context.node, project);
        // A sandbox's first timeout applies again after each resume.
        for (const timeout_s of [LONG_TIMEOUT_S, 1]) {
          await api.send(SET_TIMEOUT, { params: [id], body: { timeout_s } });
        }
        if (!pausesAtTimeout) return remove(model.sandboxes, key);
        const isPaused = compareSandbox(api, sandbox, ({ status }) => status === "PAUSED");
        await runner.awaitWithRoom(need, "pause at the timeout", isPaused);
        Object.assign(sandbox, { status: "PAUSED", timeout: "fixed", isWithoutMemory: false });
      },
    };
  },
};

type Condition = (listed: SandboxInfo) => boolean;

export const compareSandbox =
  (api: Api, { id }: Sandbox, isReached: Condition) =>
  async (): Promise<string[]> => {
    const listed = await api.get<SandboxInfo>("/v1/sandboxes/{id}", id);
    return isReached(listed) ? [] : [JSON.stringify(listed)];
  };

export const awaitSandbox = (api: Api, sandbox: Sandbox, what: string, isReached: Condition) =>
  awaitAgreement(what, compareSandbox(api, sandbox, isReached));

export async function awaitSleep(runner: Runner, node: string, sandbox: Sandbox): Promise<void> {
  const api = runner.cluster.api(node);
  const isAsleep = ({ asleep_since }: SandboxInfo) => asleep_since !== undefined;
  // A pause or a snapshot may have kept the load of an earlier step.
  if (!isAsleep(await api.get<SandboxInfo>("/v1/sandboxes/{id}", sandbox.id)))
    await endLoad(api, sandbox.id);
  const need = needs.save(sandbox, runner.model);
  await runner.awaitWithRoom(need, "sleep", compareSandbox(api, sandbox, isAsleep));
}

/** A restart policy boots a guest, which may have to wait for space. */
export async function awaitRestarts(runner: Runner, node: string): Promise<void> {
  const api = runner.cluster.api(node);
  for (const sandbox of Object.values(runner.model.sandboxes)) {
    if (sandbox.node !== node || !sandbox.restarts || !isRunning(sandbox)) continue;
    const runs = compareSandbox(api, sandbox, ({ status }) => status === "RUNNING");
    await runner.awaitWithRoom(needs.start(sandbox, runner.model), "restart", runs);
  }
}

const fallAsleep: Operation = {
  name: "fall asleep",
  weight: 8,
  routes: [],
  plan(context) {
    const idle = chooseObject(context, Object.values(context.model.sandboxes).filter(fallsAsleep));
    if (idle === undefined) return undefined;
    const need = needs.save(idle, context.model);
    return { subject: idle.key, need, run: (runner) => awaitSleep(runner, context.node, idle) };
  },
};

export const SANDBOX_OPERATIONS = [
  ...[deleteSandbox, pauseSandbox, resumeSandbox, stopSandbox, startSandbox],
  defineMove("move sandbox", 25, false),
  defineMove("move sharing sandbox", 10, true),
  ...[resizeSandbox, setNetwork, setPausedRetention, setTimeout, timeOut, fallAsleep],
  definePause("pause without memory", 2, false),
  defineResume("resume with a boot", 2, true, [RESUME]),
];
