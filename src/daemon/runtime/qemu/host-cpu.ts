/** Queries QEMU for the processors that this host can give to amd64 guests. */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { MAX_CPU_MODELS, type Clock } from "../../../domain/index.ts";
import { makeFolders } from "../../../storage/durable.ts";
import { endProcess } from "../../host/process-id.ts";
import { VM_FDS, machineArguments } from "./command.ts";
import type { Accelerator } from "./machines/machine-type.ts";
import { MICROVM } from "./machines/microvm.ts";
import { Qmp } from "./qmp.ts";
import { spawnVm } from "./vm-process.ts";

const DIGESTED = ["vendor", "family", "model", "stepping"];
/**
 * The properties that follow the vendor in `identity`. The last two are the highest CPUID leaves.
 * QEMU would lower those without svm, and glibc aborts when it finds no description of the caches.
 */
export const IDENTITY_NUMBERS = ["family", "model", "stepping", "level", "xlevel"];
/** A host that has just booted may be very busy. */
const QUERY_TIMEOUT_MS = 60_000;

const names = z.array(z.string());
export const hostCpuSchema = z.object({
  /** The setting `guest_cpu`. */
  model: z.string(),
  /** That model's vendor and `IDENTITY_NUMBERS`, separated by slashes. */
  identity: z.string(),
  /** The model's features that this host has, and those that it lacks. */
  features: names,
  missing: names,
  /** The model's features that exist only for nested virtualisation. */
  nested: names,
  /** The features that this host can give with any model. */
  offered: names,
  /** The models that this host can run, beginning with the most features. */
  models: names,
  /** The model with a digest of its features, by which earlier releases compare processors. */
  digest: z.string(),
  /** With `enforce`, QEMU refuses even the features that it has listed for this host. */
  refuses_enforce: z.boolean().optional(),
});
export type HostCpu = z.infer<typeof hostCpuSchema>;

export interface HostCpuDeps {
  readonly program: string;
  readonly accelerator: Accelerator;
  /** QEMU's `-cpu`, such as `max`. */
  readonly cpu: string;
  /** Folder for a temporary working directory. */
  readonly stateDir: string;
  readonly clock: Clock;
}

type Query = <T>(command: string, request?: Record<string, unknown>) => Promise<T>;
type Properties = Readonly<Record<string, unknown>>;

/** @throws AppError driver_unavailable when QEMU does not know the model or does not respond */
export const queryHostCpu = (deps: HostCpuDeps, signal?: AbortSignal): Promise<HostCpu> =>
  withMachine(deps, 1, signal, (query) => describeHost(query, deps.cpu));

/** Reports whether QEMU creates a machine with several processors of the kind `deps.cpu`. */
export async function acceptsCpu(deps: HostCpuDeps, signal?: AbortSignal): Promise<boolean> {
  try {
    await withMachine(deps, 2, signal, (query) => query("query-cpus-fast"));
    return true;
  } catch {
    signal?.throwIfAborted();
    return false;
  }
}

async function withMachine<Result>(
  deps: HostCpuDeps,
  cpus: number,
  signal: AbortSignal | undefined,
  work: (query: Query) => Promise<Result>,
): Promise<Result> {
  const { program, accelerator, cpu, clock } = deps;
  await makeFolders(join(deps.stateDir, "work"));
  const dir = await mkdtemp(join(deps.stateDir, "work/cpu-"));
  const args = [
    ...[
      "-name",
      "guest=templatecenter-cpu",
      ...machineArguments(MICROVM, accelerator, cpu),
      "-m",
      "128M",
    ],
    ...["-smp", String(cpus), "-S"],
    ...["-chardev", `socket,id=qmp,fd=${VM_FDS.qmp}`, "-qmp", "chardev:qmp"],
  ];
  try {
    const access = { usesKvm: accelerator === "kvm" };
    const vm = await spawnVm({ command: [program, args], cwd: dir, access });
    try {
      const qmp = new Qmp(vm.qmp, clock);
      const query = <T>(command: string, request = {}) =>
        qmp.execute(command, request, { signal, timeoutMs: QUERY_TIMEOUT_MS }) as Promise<T>;
      await query("qmp_capabilities");
      return await work(query);
    } finally {
      await endProcess(vm.id, clock);
      for (const channel of [vm.console, vm.qmp]) channel.destroy();
    }
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

const listEnabled = (properties: Properties): string[] =>
  Object.keys(properties)
    .filter((name) => properties[name] === true)
    .sort();

/** Returns what a model asks for, whether or not the host has it. */
async function expandModel(query: Query, name: string, props = {}): Promise<Properties> {
  const request = { type: "static", model: { name, props } };
  const { model } = await query<{ model: { props?: Properties } }>(
    "query-cpu-model-expansion",
    request,
  );
  return model.props ?? {};
}

/** Lists only names with a version, because an alias may change its meaning with QEMU's release. */
async function listRunnableModels(query: Query) {
  type Definition = { name: string; deprecated?: boolean; "unavailable-features"?: string[] };
  const models = [];
  for (const { name, ...about } of await query<Definition[]>("query-cpu-definitions")) {
    if (!/-v\d+$/.test(name) || about.deprecated || about["unavailable-features"]?.length !== 0)
      continue;
    const features = listEnabled(await expandModel(query, name));
    const count = features.filter((feature) => !feature.startsWith("vmx")).length;
    // Guests need the 64-bit mode.
    if (features.includes("lm")) models.push({ name, features, count });
  }
  return models.sort((a, b) => b.count - a.count);
}

async function describeHost(query: Query, model: string): Promise<HostCpu> {
  const [processor] = await query<{ "qom-path": string }[]>("query-cpus-fast");
  const read = <T>(property: string) =>
    query<T>("qom-get", { path: processor?.["qom-path"], property });
  const properties = await expandModel(query, model);
  const requested = listEnabled(properties);
  const unavailable = await read<string[]>("unavailable-features");
  const features = requested.filter((name) => !unavailable.includes(name));
  const withoutNesting = await expandModel(query, model, { vmx: false, svm: false });
  const models = await listRunnableModels(query);
  const all = [
    features,
    listEnabled(await expandModel(query, "max")),
    ...models.map((one) => one.features),
  ];
  const described = JSON.stringify([DIGESTED.map((name) => properties[name]), requested]);
  return {
    model,
    identity: (await Promise.all(["vendor", ...IDENTITY_NUMBERS].map(read<string | number>))).join(
      "/",
    ),
    features,
    missing: requested.filter((name) => unavailable.includes(name)),
    nested: requested.filter((name) => withoutNesting[name] !== true),
    offered: [...new Set(all.flat())].filter((name) => !unavailable.includes(name)),
    models: models.slice(0, MAX_CPU_MODELS).map(({ name }) => name),
    digest: `${model} ${createHash("sha256").update(described).digest("hex").slice(0, 16)}`,
  };
}
