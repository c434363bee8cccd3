/** Finds the processors that this host can give to guests. For amd64, it queries QEMU. */
import { createHash } from "node:crypto";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { AppError, MAX_CPU_MODELS, type Clock } from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { endProcess } from "../../../system/processes/process-id.ts";
import { VM_FDS, machineArguments } from "../command.ts";
import type { Accelerator } from "../machines/machine-type.ts";
import { findMachineType } from "../machines/machine-types.ts";
import { MICROVM } from "../machines/microvm.ts";
import { Qmp } from "../qmp.ts";
import { describeEnd, type TrialDeps } from "./trial-vm.ts";
import { spawnVm } from "../process/vm-process.ts";

const DIGESTED = ["vendor", "family", "model", "stepping"];
/**
 * The properties that follow the vendor in `identity`. The last two are the highest CPUID leaves.
 * QEMU would lower those without svm, and glibc aborts when it finds no description of the caches.
 */
export const IDENTITY_NUMBERS = ["family", "model", "stepping", "level", "xlevel"];
/** A host that has just booted may be very busy. */
const QUERY_TIMEOUT_MS = 60_000;
/** QEMU's error with `enforce`. */
const REFUSAL = "doesn't support requested features";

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
  /** The model with a digest of its features, which is a guest's version `guest_cpu`. */
  digest: z.string(),
  /** Width of the widest physical addresses that an amd64 guest can get. */
  address_bits: z.number().optional(),
  /** With KVM, the frequency of an amd64 guest's time stamp counter. */
  tsc_khz: z.number().optional(),
  /** The processor that arm64 guests get with KVM. */
  arm: z.object({ revision: z.string(), features: names }).optional(),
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

/** @throws AppError as `queryHostCpu` */
export async function findHostCpu(
  deps: TrialDeps,
  accelerator: Accelerator,
  signal: AbortSignal,
): Promise<HostCpu> {
  const type = findMachineType(deps.assets.record.architecture);
  const whole = type.identifyCpu?.(await readFile("/proc/cpuinfo", "utf8"));
  if (whole === undefined) return queryHostCpu({ ...deps, accelerator }, signal);
  const { cpu: model } = deps;
  const { identity, ...arm } = whole;
  const lists = { features: [], missing: [], nested: [], offered: [], models: [] };
  return accelerator === "kvm"
    ? { model, identity, digest: `${model} ${identity}`, ...lists, arm }
    : { model, identity: model, digest: `${model} ${model}`, ...lists };
}

/** @throws AppError driver_unavailable when QEMU does not know the model or does not respond */
export function queryHostCpu(deps: HostCpuDeps, signal?: AbortSignal): Promise<HostCpu> {
  // A named model would report 40 bits on every host.
  const cpu = deps.accelerator === "kvm" ? `${deps.cpu},host-phys-bits=on` : deps.cpu;
  return withMachine({ ...deps, cpu }, 1, signal, (query) => describeHost(query, deps.cpu));
}

/**
 * Reports whether QEMU gives the features of `deps.cpu` to a machine with several processors.
 * @throws AppError driver_unavailable when QEMU does not respond, or ends for another reason
 */
export async function acceptsCpu(deps: HostCpuDeps, signal?: AbortSignal): Promise<boolean> {
  try {
    await withMachine(deps, 2, signal, (query) => query("query-cpus-fast"));
    return true;
  } catch (error) {
    if (error instanceof AppError && error.message.includes(REFUSAL)) return false;
    throw error;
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
    const qmp = new Qmp(vm.qmp, clock);
    try {
      const query = <T>(command: string, request = {}) =>
        qmp.execute(command, request, { signal, timeoutMs: QUERY_TIMEOUT_MS }) as Promise<T>;
      await query("qmp_capabilities");
      return await work(query);
    } catch (cause) {
      if (signal?.aborted === true || !qmp.closed.aborted) throw cause;
      throw new AppError("driver_unavailable", await describeEnd("QEMU ended", dir), { cause });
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
    ...models.map((model) => model.features),
  ];
  const tscHz = await read<number>("tsc-frequency");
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
    address_bits: await read<number>("phys-bits"),
    ...(tscHz > 0 && { tsc_khz: tscHz / 1_000 }),
    digest: `${model} ${createHash("sha256").update(described).digest("hex").slice(0, 16)}`,
  };
}
