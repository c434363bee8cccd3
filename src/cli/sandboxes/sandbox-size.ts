/** Flags for a sandbox's processors and memory, and `sandbox resize`. */
import { InvalidArgumentError, type Command } from "commander";
import { AppError, formatMebibytes } from "../../domain/core.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { mebibytes } from "../kit/quantities.ts";
import { json } from "../kit/table.ts";

export interface SizeFlags {
  readonly cpus?: string;
  readonly memory?: number;
  readonly maxCpus?: string;
  readonly maxMemory?: number;
}

export function processors(text: string): string {
  if (/^\d+(\.\d+)?m?$/.test(text)) return text;
  throw new InvalidArgumentError("must be a number of processors, such as 2, 0.5 or 1500m.");
}

const MEMORY = "such as 512m or 2g; a bare number is MiB";

export const addSizeFlags = (command: Command): Command =>
  command
    .option(
      "--cpus <number>",
      "processors, such as 2 or 0.5; 1 equals a template's --cpu 1000 (default: as the template)",
      processors,
    )
    .option("-m, --memory <size>", `memory, ${MEMORY} (default: as the template)`, mebibytes)
    .option(
      "--max-cpus <number>",
      "processors that `sandbox resize` must be able to reach",
      processors,
    )
    .option(
      "--max-memory <size>",
      "memory that `sandbox resize` must be able to reach; a bare number is MiB",
      mebibytes,
    );

const toMemory = (mib: number | undefined) => (mib === undefined ? undefined : `${mib}Mi`);

/** The fields of a request that the flags give. */
export const toSizeFields = ({ cpus, memory, maxCpus, maxMemory }: SizeFlags) => ({
  cpus,
  memory: toMemory(memory),
  max_cpus: maxCpus,
  max_memory: toMemory(maxMemory),
});

const formatSize = (cpus: number | undefined, mib: number | undefined): string | undefined =>
  cpus === undefined || mib === undefined ? undefined : `${cpus} CPU, ${formatMebibytes(mib)}`;

/** Rows of `sandbox info`. */
export function sizeRows(sandbox: SandboxInfo) {
  const size = formatSize(sandbox.cpu_count, sandbox.memory_mib);
  const max = formatSize(sandbox.max_cpu_count, sandbox.max_memory_mib);
  return [
    ["size", size],
    ["max_size", max === size ? undefined : max],
  ] as const;
}

export function registerResize(group: Command, context: CliContext): void {
  withJson(group.command("resize"))
    .description("change the processors of a running sandbox, or give it more memory")
    .argument("<sandbox>", "sandbox id or name")
    .option("--cpus <number>", "processors, such as 2 or 0.5", processors)
    .option("--memory <size>", `memory, ${MEMORY}`, mebibytes)
    .action(async (id: string, flags: SizeFlags & { json?: boolean }, command: Command) => {
      if ((flags.cpus ?? flags.memory) === undefined) {
        throw new AppError("invalid_request", "give --cpus, --memory or both");
      }
      await context.withClient(command, async (client) => {
        const sandbox = await client.call("POST /v1/sandboxes/{id}/resize", {
          params: { id },
          body: toSizeFields(flags),
          silenceMs: 0,
        });
        const text = `${id} has ${formatSize(sandbox.cpu_count, sandbox.memory_mib) ?? ""}\n`;
        context.io.out(flags.json === true ? json(sandbox) : text);
      });
    });
}
