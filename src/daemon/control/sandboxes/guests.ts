/** Runs commands in this node's sandboxes, with the template's user, folder and environment. */
import {
  AppError,
  type Clock,
  type GuestAccess,
  type GuestFiles,
  type GuestProcess,
  type GuestSpec,
  type HealthLog,
  type LogRequest,
  type LogTail,
  type MainRequest,
  type MainState,
  type ProcessInfo,
  type RuntimeDriver,
  type SandboxConfig,
  type SandboxInfo,
  type SandboxRequest,
  type SandboxTokens,
  type StartProcessRequest,
  type StartSandboxRequest,
  assertCapability,
  errorText,
  fromMainCommand,
  timestampNow,
  toErrorCode,
  toGuestSpec,
  withNodeCertificates,
  toMainCommand,
  unsupportedError,
  withEnvironment,
  withoutUndefined,
} from "../../../domain/index.ts";
import { type NodeTrustDeps, listNodeCertificates } from "../deps/node-guest.ts";
import type { AutoDelete } from "./background/auto-delete.ts";
import type { Sandboxes } from "./sandboxes.ts";
import type { HeldTokens, TokenRecipient } from "./access/sandbox-tokens.ts";
import type { SignedFile } from "./access/signed-files.ts";
import type { StartHooks } from "./start-hooks.ts";
import type { TemporaryGuests } from "./temporary-guests.ts";

/** The values that a command gets from its template and its sandbox, unless it has its own. */
export interface CommandDefaults {
  /** `KEY=VALUE` */
  readonly env: readonly string[];
  /** Blank for root. */
  readonly user: string;
  readonly workingDir: string;
}

const MAX_ERROR_LENGTH = 256;

/** Every command needs its sandbox's spec, which is replaced and never changed. */
const GUEST_SPECS = new WeakMap<SandboxRequest, GuestSpec>();

function getGuestSpec(request: SandboxRequest): GuestSpec {
  const spec = GUEST_SPECS.get(request) ?? toGuestSpec(request);
  GUEST_SPECS.set(request, spec);
  return spec;
}

interface OpenRequest {
  readonly closed: boolean;
  once(event: "close", listener: () => void): unknown;
}

interface AccessOptions {
  readonly resumes?: boolean;
  /** False for work that touches no files, and must not fail for a volume that is out of reach. */
  readonly needsMounts?: boolean;
}

export interface SandboxGuests extends TemporaryGuests {
  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable, driver_unsupported */
  access(sandboxId: string, options?: AccessOptions): Promise<GuestAccess>;
  /**
   * Like `access`, for reading files, which a stopped sandbox allows as well. Its mounts need a
   * guest, for which `GuestFiles` then throws wrong_status with `needs_guest`.
   */
  readAccess(sandboxId: string): Promise<GuestFiles>;
  /** Like `access`, and waits for the host folders of a guest whose command is pending. */
  fileAccess(sandboxId: string): Promise<GuestAccess>;
  /** @throws AppError as `access`, and as `GuestAccess.start` */
  start(sandboxId: string, request: StartProcessRequest): Promise<GuestProcess>;
  /**
   * Starts the main command of a sandbox that has just booted from its disk, if it has one.
   * @throws AppError as `start`
   */
  restartMain(sandboxId: string): Promise<void>;
  /**
   * Makes the guest and the row agree about the main command after a rollback. A snapshot without
   * memory lacks the command, and so does a snapshot from before the command's start.
   * @throws AppError as `start`
   */
  restoreMain(sandboxId: string): Promise<void>;
  /**
   * Boots the sandbox first if it is stopped.
   * @throws AppError as `start`; wrong_status unless the main command is pending
   */
  startPendingMain(sandboxId: string, request?: StartSandboxRequest): Promise<GuestProcess>;
  /** @throws AppError sandbox_not_found, sandbox_unavailable */
  readConfig(sandboxId: string): SandboxConfig;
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
  tokens(idOrName: string, recipient: TokenRecipient): Promise<SandboxTokens>;
  /** All tokens that were given out. @throws AppError sandbox_not_found */
  heldTokens(sandboxId: string): readonly HeldTokens[];
  /** Returns the id of the sandbox with whose token the request was signed. */
  findSigner(signed: SignedFile): string | undefined;
  /** Reads the command's log from the driver. */
  log(sandboxId: string, options: LogRequest): Promise<LogTail>;
}

export function createGuests({
  driver,
  sandboxes,
  autoDelete,
  clock,
  readHealth,
  packets,
  announceStart,
  starts,
  temporary,
  readNodeCertificates,
}: NodeTrustDeps & {
  readonly temporary: TemporaryGuests;
  readonly starts: StartHooks;
  /** Absent where there are no private networks. */
  readonly packets?: {
    connect(sandboxId: string): Promise<void>;
    describe(sandbox: SandboxInfo): SandboxConfig["networks"];
  };
  /** Tells the name servers of its networks that a sandbox runs. */
  readonly announceStart: (sandboxId: string) => Promise<void>;
  readonly clock: Clock;
  /** Absent where no health checks run. */
  readonly readHealth?: (sandboxId: string) => HealthLog | undefined;
  readonly driver: RuntimeDriver;
  readonly sandboxes: Sandboxes;
  /** Absent where no client can attach. */
  readonly autoDelete?: Pick<AutoDelete, "attach">;
}): SandboxGuests {
  /** The guest may be older than the node's certificates, or come from another node. */
  const renewTrust = async (guest: GuestAccess, spec: SandboxRequest): Promise<void> => {
    const certificates = listNodeCertificates({ driver, readNodeCertificates }, spec);
    if (certificates.length === 0) return;
    const { trust } = withNodeCertificates(getGuestSpec(spec), certificates);
    // A guest that cannot take them must still run commands, and the next one tries again.
    if (trust) await guest.installTrust(trust, { onDisk: true }).catch(() => undefined);
  };
  const access = async (idOrName: string, options?: AccessOptions): Promise<GuestAccess> => {
    const sandboxId = sandboxes.resolveId(idOrName);
    await sandboxes.wake(sandboxId, options);
    const { spec } = sandboxes.running(sandboxId);
    assertCapability(driver, "guestAccess");
    const guest = await driver.guest(sandboxId);
    await renewTrust(guest, spec);
    // A guest that has just booted or woken lacks addresses or names. The switch retries a failure.
    await packets?.connect(sandboxId).catch(() => undefined);
    if (options?.needsMounts !== false) await starts.placeMounts(sandboxId);
    return guest;
  };
  const fileAccess = async (idOrName: string): Promise<GuestAccess> => {
    const guest = await access(idOrName);
    const { info, spec } = sandboxes.read(idOrName);
    // Before that, the path of a host folder leads to the guest's own disk.
    if (info.main?.pending === true) await guest.links.awaitFolders(spec.guest?.folders ?? []);
    return guest;
  };
  const defaults = (sandboxId: string): CommandDefaults => {
    const { spec } = sandboxes.running(sandboxId);
    const { env, user = "", workingDir } = getGuestSpec(spec);
    return {
      env: [`HOSTNAME=${spec.guest?.hostname ?? sandboxId}`, ...env],
      user: spec.main_command?.user ?? user,
      workingDir: spec.main_command?.working_dir ?? workingDir,
    };
  };
  const launch = (sandboxId: string, guest: GuestAccess, request: StartProcessRequest) => {
    const spec = defaults(sandboxId);
    const env = Object.entries(request.env ?? {}).map(([key, value]) => `${key}=${value}`);
    const { groups, container } = sandboxes.read(sandboxId).spec.guest ?? {};
    return guest.start({
      argv: request.command,
      env: [...spec.env, ...env],
      user: request.user ?? spec.user,
      groups,
      workingDir: request.working_dir ?? spec.workingDir,
      ...(request.stdin === undefined ? {} : { hasInput: request.stdin }),
      ...(request.terminal === undefined ? {} : { terminal: request.terminal }),
      ...(request.main === true ? { isMain: true } : {}),
      container,
    });
  };
  const launchMain = async (
    sandboxId: string,
    guest: GuestAccess,
    request: StartProcessRequest,
  ) => {
    const { folders } = sandboxes.read(sandboxId).spec.guest ?? {};
    if (folders?.length) await guest.links.awaitFolders(folders);
    const { working_dir: folder, user = defaults(sandboxId).user } = request;
    if (folder?.startsWith("/") === true && folder !== "/")
      await guest.folders.make(folder, { user });
    return launch(sandboxId, guest, { ...request, main: true });
  };

  const toStarted = (before: MainState | undefined, { health_check }: MainRequest): MainState =>
    withoutUndefined({
      started_at: timestampNow(clock),
      earlier_end: before?.earlier_end,
      health: health_check && ("starting" as const),
    });

  /**
   * The row changes first, so that only one request starts the command, and so that the command's
   * exit stops the sandbox.
   */
  const startStoredMain = async (sandboxId: string, { mustBePending = true } = {}) => {
    const guest = await access(sandboxId);
    const {
      info: { main: before },
      spec: { main_command },
    } = sandboxes.running(sandboxId);
    const refusal = () =>
      new AppError("wrong_status", `sandbox ${sandboxId} has no pending main command`);
    if (main_command === undefined) throw refusal();
    await sandboxes.update(sandboxId, ({ info }) => {
      if (mustBePending && info.main?.pending !== true) throw refusal();
      return { fields: { main: toStarted(info.main, main_command) } };
    });
    await announceStart(sandboxId);
    return launchMain(sandboxId, guest, fromMainCommand(main_command)).catch(
      async (cause: unknown) => {
        const error = {
          code: toErrorCode(cause),
          detail: errorText(cause).slice(0, MAX_ERROR_LENGTH),
        };
        await sandboxes.update(sandboxId, () => ({
          fields: { main: { ...before, pending: true, error } },
        }));
        throw cause;
      },
    );
  };

  return {
    access,
    fileAccess,
    ...temporary,
    async readAccess(idOrName) {
      const sandboxId = sandboxes.resolveId(idOrName);
      if (!sandboxes.isStopped(sandboxId)) return fileAccess(sandboxId);
      if (driver.stoppedFiles === undefined) throw unsupportedError(driver.name, "restart");
      const { info, spec } = sandboxes.findRow(sandboxId) ?? {};
      const mountPaths = [...(info?.mounts ?? []), ...(spec?.guest?.folders ?? [])].map(
        ({ path }) => path,
      );
      return driver.stoppedFiles(sandboxId, { mountPaths });
    },
    defaults,
    tokens: (idOrName, recipient) => sandboxes.tokens(idOrName, recipient),
    heldTokens: (sandboxId) => sandboxes.heldTokens(sandboxId),
    findSigner: (signed) => sandboxes.findSigner(signed),
    async start(idOrName, request) {
      const sandboxId = sandboxes.resolveId(idOrName);
      const guest = await access(sandboxId);
      if (request.main !== true) return launch(sandboxId, guest, request);
      const main_command = toMainCommand(request);
      const process = await launchMain(sandboxId, guest, request);
      // The command is stored only after it has started, so that a command that cannot start does
      // not replace the sandbox's own command.
      await sandboxes.update(sandboxId, ({ info, spec }) => ({
        spec: { ...withEnvironment(spec, request.env), main_command },
        // The end of a lease must no longer stop the guest.
        fields: { main: toStarted(info.main, request), lease: undefined },
      }));
      return process;
    },
    async restartMain(sandboxId) {
      await starts.placeMounts(sandboxId, { isNew: true });
      if (sandboxes.running(sandboxId).spec.main_command === undefined) return;
      // Without a reader, its output goes only to the log.
      (await startStoredMain(sandboxId, { mustBePending: false })).output().leave();
    },
    async restoreMain(sandboxId) {
      const { info, spec } = sandboxes.running(sandboxId);
      if (spec.main_command === undefined || !driver.capabilities.guestAccess) return;
      const stored = fromMainCommand(spec.main_command);
      const guest = await access(sandboxId);
      if (info.main?.pending === true) {
        if (guest.mainProcess() === undefined) return;
        await sandboxes.update(sandboxId, () => ({
          fields: { main: toStarted(info.main, stored) },
        }));
        return announceStart(sandboxId);
      }
      // The agents of the first releases do not mark the main command.
      const isMain = (one: GuestProcess) =>
        one === guest.mainProcess() || one.command.join("\0") === stored.command.join("\0");
      if ((await guest.processes()).some(isMain)) return;
      (await startStoredMain(sandboxId, { mustBePending: false })).output().leave();
    },
    async startPendingMain(idOrName, request = { idle: true }) {
      const sandboxId = sandboxes.resolveId(idOrName);
      const boot = async () => {
        const { status, main } = sandboxes.read(sandboxId).info;
        if (status === "STOPPED" && main !== undefined)
          await sandboxes.lifecycle.start(sandboxId, request);
      };
      return starts.start(sandboxId, boot, () => startStoredMain(sandboxId));
    },
    readConfig(idOrName) {
      const { info, spec } = sandboxes.read(idOrName);
      const { main_command, guest, client_data } = spec;
      return {
        env: [...getGuestSpec(spec).env],
        main: main_command && fromMainCommand(main_command),
        guest,
        client_data,
        health: readHealth?.(info.sandbox_id),
        networks: packets?.describe(info),
      };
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
      if (sandboxes.list([sandboxId]).length === 0) {
        const ended = sandboxes.findEnded(idOrName);
        // The log of a deleted sandbox has other positions.
        if (ended !== undefined && options.page === undefined)
          return sandboxes.endedLog(ended.sandbox_id);
        throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(sandboxId)} not found`);
      }
      assertCapability(driver, "commandLog");
      return driver.commandLog(sandboxId, options);
    },
  };
}
