/** Runs the contract checks on an exec driver's executable and prints the results. */
import { mkdtemp, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { AppError } from "../../domain/index.ts";
import { assertExecutable, Executable } from "../../runtime/exec/call.ts";
import { DEFAULT_GUEST } from "../../runtime/exec/check/default-guest.ts";
import { checkGuest, writeGuestRootfs } from "../../runtime/exec/check/guest-rootfs.ts";
import { CHECKS, runChecks, type CheckResult } from "../../runtime/exec/check/run.ts";
import type { CliIo } from "../../client/api/io.ts";
import { SILENT_LOG } from "../kit/silent-log.ts";
import { json } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

export interface CheckOptions {
  readonly rootfs?: string;
  readonly port: number;
  readonly path: string;
  readonly notePath: string;
  readonly memory: number;
  readonly timeout: number;
  readonly only?: readonly string[];
  readonly json?: boolean;
}

/** Prints the result of each check. @throws AppError when the executable breaks a rule */
export async function checkExecutable(
  path: string,
  command: readonly string[],
  options: CheckOptions,
  io: CliIo,
): Promise<void> {
  const unknown = options.only?.find((id) => !CHECKS.some((check) => check.id === id));
  if (unknown !== undefined) {
    throw new AppError("invalid_request", `--only: unknown check ${unknown}`);
  }
  await assertExecutable(path);
  const dir = await mkdtemp(join(io.env["TMPDIR"] ?? "/var/tmp", "templatecenter-check-"));
  try {
    const rootfsPath = join(dir, "rootfs.ext4");
    if (options.rootfs === undefined) await writeGuestRootfs(rootfsPath);
    const results = await runChecks(
      {
        executable: new Executable(path, io.clock, SILENT_LOG),
        clock: io.clock,
        dir,
        rootfsPath: options.rootfs === undefined ? rootfsPath : resolve(options.rootfs),
        guest: checkGuest({
          ...options,
          command: command.length === 0 ? DEFAULT_GUEST.command : command,
          memoryMib: options.memory,
          timeoutMs: options.timeout * 1_000,
        }),
      },
      {
        signal: io.interrupted,
        ...(options.only === undefined ? {} : { only: options.only }),
        onResult(result) {
          if (options.json !== true) io.out(formatResult(result));
        },
      },
    );
    if (options.json === true) io.out(json({ executable: path, items: results }));
    conclude(results, options, io);
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

const RESULT_WIDTH = "not reached".length;

const formatResult = ({ id, rule, result, detail }: CheckResult): Output => {
  const found = detail === "" || result === "not offered" ? "" : `    ${detail}\n`;
  return [`${result.padEnd(RESULT_WIDTH)}  ${id}: ${rule}\n`, found];
};

function conclude(results: readonly CheckResult[], options: CheckOptions, io: CliIo): void {
  const count = (result: CheckResult["result"]) =>
    results.filter((checkResult) => checkResult.result === result).length;
  const bad = count("failed") + count("not reached");
  const left = count("not offered");
  const text = `${count("ok")} of ${results.length} rules kept${left === 0 ? "" : `, ${left} not offered`}`;
  if (bad > 0) throw new AppError("driver_failed", `${bad} of ${results.length} rules are broken`);
  if (options.json !== true) io.out(`${text}\n`);
}
