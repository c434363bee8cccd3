/** Runs commands in this node's sandboxes, with the template's user, folder and environment. */
import {
  AppError,
  assertCapability,
  fromMainCommand,
  toGuestSpec,
  toMainCommand,
  unsupportedError,
  findSandbox,
  withEnvironment,
  type GuestAccess,
  type GuestFiles,
  type GuestProcess,
  type LogPart,
  type ProcessInfo,
  type RuntimeDriver,
  type SandboxTokens,
  type StartProcessRequest,
} from "../../../domain/index.ts";
import type { AutoDelete } from "./auto-delete.ts";
import type { Sandboxes } from "./sandboxes.ts";
import type { HeldTokens, TokenHolder } from "./sandbox-tokens.ts";
import type { SignedFile } from "./signed-files.ts";

/** The template's and the sandbox's own values for commands that give none. */
export interface CommandDefaults {
  /** `KEY=VALUE` */
  readonly env: readonly string[];
  /** Blank for root. */
  readonly user: string;
  readonly workingDir: string;
}

interface OpenRequest {
  readonly closed: boolean;
  once(event: "close", listener: () => void): unknown;
}

export interface SandboxGuests {
  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable, driver_unsupported */
  access(sandboxId: string): Promise<GuestAccess>;
  /** Like `access`, for reading files, which a stopped sandbox allows as well. */
  readAccess(sandboxId: string): Promise<GuestFiles>;
  /** @throws AppError as `access`, and as `GuestAccess.start` */
  start(sandboxId: string, request: StartProcessRequest): Promise<GuestProcess>;
  /**
   * Starts the main command of a sandbox that has just booted from its disk, if it has one.
   * @throws AppError as `start`
   */
  restartMain(sandboxId: string): Promise<void>;
  /**
   * Holds back the sandbox's idle timeout until the client's request or connection closes. Call
   * this after the client was admitted, so that strangers keep no sandbox alive.
   */
  noteUse(idOrName: string, client?: OpenRequest): void;
  /** See `AutoDelete.attach`. */
  attach(sandboxId: string): () => void;
  /** @throws AppError as `access` */
  listProcesses(sandboxId: string): Promise<ProcessInfo[]>;
  /** @throws AppError as `access`; not_found when no such process was started here */
  process(sandboxId: string, pid: number): Promise<GuestProcess>;
  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable */
  defaults(sandboxId: string): CommandDefaults;
  /** Gives the caller its tokens. @throws AppError sandbox_not_found, catalog_degraded */
  tokens(idOrName: string, holder: TokenHolder): Promise<SandboxTokens>;
  /** All tokens that were given out. @throws AppError sandbox_not_found */
  heldTokens(sandboxId: string): readonly HeldTokens[];
  /** Returns the id of the sandbox with whose token the request was signed. */
  findSigner(signed: SignedFile): string | undefined;
  /** See the driver. */
  log(
    sandboxId: string,
    options: { onPart?: (part: LogPart) => void; signal?: AbortSignal },
  ): Promise<LogPart>;
}

export function createGuests({
  driver,
  sandboxes,
  autoDelete,
}: {
  readonly driver: RuntimeDriver;
  readonly sandboxes: Sandboxes;
  /** Absent where no client can attach. */
  readonly autoDelete?: Pick<AutoDelete, "attach">;
}): SandboxGuests {
  const access = async (idOrName: string): Promise<GuestAccess> => {
    const sandboxId = sandboxes.resolveId(idOrName);
    await sandboxes.wake(sandboxId);
    sandboxes.running(sandboxId);
    assertCapability(driver, "guestAccess");
    return driver.guest(sandboxId);
  };
  const defaults = (sandboxId: string): CommandDefaults => {
    const { spec } = sandboxes.running(sandboxId);
    const { env, user = "", workingDir } = toGuestSpec(spec);
    return {
      env: [`HOSTNAME=${sandboxId}`, ...env],
      user: spec.main_command?.user ?? user,
      workingDir: spec.main_command?.working_dir ?? workingDir,
    };
  };
  const launch = (sandboxId: string, guest: GuestAccess, request: StartProcessRequest) => {
    const spec = defaults(sandboxId);
    const env = Object.entries(request.env ?? {}).map(([key, value]) => `${key}=${value}`);
    return guest.start({
      argv: request.command,
      env: [...spec.env, ...env],
      user: request.user ?? spec.user,
      workingDir: request.working_dir ?? spec.workingDir,
      ...(request.stdin === undefined ? {} : { hasInput: request.stdin }),
      ...(request.terminal === undefined ? {} : { terminal: request.terminal }),
      ...(request.main === true ? { isMain: true } : {}),
    });
  };
  return {
    access,
    async readAccess(idOrName) {
      const sandboxId = sandboxes.resolveId(idOrName);
      if (!sandboxes.isStopped(sandboxId)) return access(sandboxId);
      if (driver.stoppedFiles === undefined) throw unsupportedError(driver.name, "restart");
      return driver.stoppedFiles(sandboxId);
    },
    defaults,
    tokens: (idOrName, holder) => sandboxes.tokens(idOrName, holder),
    heldTokens: (sandboxId) => sandboxes.heldTokens(sandboxId),
    findSigner: (signed) => sandboxes.findSigner(signed),
    async start(idOrName, request) {
      const sandboxId = sandboxes.resolveId(idOrName);
      const guest = await access(sandboxId);
      if (request.main !== true) return launch(sandboxId, guest, request);
      const main_command = toMainCommand(request);
      const { working_dir: folder, user = defaults(sandboxId).user } = request;
      if (folder?.startsWith("/") === true) await guest.folders.make(folder, { user });
      const process = await launch(sandboxId, guest, request);
      // Not before: a command that cannot be started must not replace the sandbox's own.
      await sandboxes.changeSpec(sandboxId, (spec) => ({
        ...withEnvironment(spec, request.env),
        main_command,
      }));
      return process;
    },
    async restartMain(sandboxId) {
      const { main_command } = sandboxes.running(sandboxId).spec;
      if (main_command === undefined) return;
      const process = await launch(
        sandboxId,
        await access(sandboxId),
        fromMainCommand(main_command),
      );
      // Without a reader, its output goes only to the log.
      process.output().leave();
    },
    noteUse(idOrName, client) {
      const endUse = sandboxes.beginUse(idOrName);
      if (client === undefined || client.closed) endUse();
      else client.once("close", endUse);
    },
    attach: (idOrName) => autoDelete?.attach(sandboxes.resolveId(idOrName)) ?? (() => undefined),
    async listProcesses(idOrName) {
      const guest = await access(idOrName);
      const { stdin = false, terminal } =
        sandboxes.running(sandboxes.resolveId(idOrName)).spec.main_command ?? {};
      const main = { stdin, terminal: terminal !== undefined };
      return (await guest.processes()).map((one) => ({
        pid: one.pid,
        command: [...one.command],
        ...(one === guest.mainProcess() && { main }),
      }));
    },
    async process(sandboxId, pid) {
      const all = await (await access(sandboxId)).processes();
      const found = all.find((one) => one.pid === pid);
      if (found !== undefined) return found;
      throw new AppError("not_found", `sandbox ${sandboxId} has no started process ${pid}`);
    },
    async log(idOrName, options) {
      const sandboxId = sandboxes.resolveId(idOrName);
      if (!sandboxes.list().some(({ sandbox_id }) => sandbox_id === sandboxId)) {
        const ended = findSandbox(sandboxes.ended(), idOrName);
        if (ended !== undefined) return sandboxes.endedLog(ended.sandbox_id);
        throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(sandboxId)} not found`);
      }
      assertCapability(driver, "commandLog");
      return driver.commandLog(sandboxId, options);
    },
  };
}
