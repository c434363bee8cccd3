/** What the API's routes do inside this node's sandboxes: commands, files, logs and tokens. */
import {
  AppError,
  type GuestAccess,
  type GuestFiles,
  type GuestProcess,
  type LogRequest,
  type LogTail,
  type ProcessInfo,
  type RuntimeDriver,
  type SandboxConfig,
  type SandboxTokens,
  type StartProcessRequest,
  assertCapability,
  fromMainCommand,
  unsupportedError,
  toCeilings,
  type GuestConnection,
} from "../../../domain/index.ts";
import type { PacketSwitch } from "../networks/packet-switch.ts";
import { LostClients } from "./lost-clients.ts";
import type { AutoDelete } from "../sandboxes/background/auto-delete.ts";
import type { HealthChecks } from "../sandboxes/background/health-checks.ts";
import {
  getGuestSpec,
  type AccessOptions,
  type CommandDefaults,
  type GuestCommands,
} from "../sandboxes/guest-commands.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { HeldTokens, TokenRecipient } from "../sandboxes/access/sandbox-tokens.ts";
import type { SignedFile } from "../sandboxes/access/signed-files.ts";
import type { TemporaryGuests } from "../sandboxes/temporary-guests.ts";
import type { ContainerVolumes } from "./folder-volumes/container-volumes.ts";
import type { SandboxStarts } from "./starts.ts";
import { PortRates } from "../sandboxes/access/port-rates.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

interface OpenRequest {
  readonly closed: boolean;
  once(event: "close", listener: () => void): unknown;
}

export interface SandboxGuests extends TemporaryGuests {
  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable, driver_unsupported */
  access(sandboxId: string, options?: AccessOptions): Promise<GuestAccess>;
  /**
   * Like `access`, for reading files, which a stopped sandbox allows as well. Its mounts need a
   * guest, for which `GuestFiles` then throws wrong_status with `needs_guest`.
   */
  readAccess(sandboxId: string): Promise<GuestFiles>;
  /** Holds a connection to one of the sandbox's ports to its project's ceiling for the network. */
  limitRate(sandboxId: string, connection: GuestConnection): GuestConnection;
  /** Like `access`, and waits until the guest has its host folders. */
  fileAccess(sandboxId: string): Promise<GuestAccess>;
  /** @throws AppError as `access`, and as `GuestAccess.start` */
  start(
    sandboxId: string,
    request: StartProcessRequest,
    attachmentKey?: string,
  ): Promise<GuestProcess>;
  /**
   * Boots the sandbox first if it is stopped.
   * @throws AppError as `start`; wrong_status unless the main command is pending
   */
  startPendingMain(sandboxId: string, attachmentKey?: string): Promise<GuestProcess>;
  /** @throws AppError sandbox_not_found, sandbox_unavailable */
  readConfig(sandboxId: string): SandboxConfig;
  /**
   * Holds back the sandbox's idle timeout until the client's request or connection closes. Call
   * this after the client was admitted, so that strangers keep no sandbox alive.
   */
  noteUse(idOrName: string, client?: OpenRequest): void;
  /** See `AutoDelete.attach`. */
  readonly attach: AutoDelete["attach"];
  /** See `LostClients.connect`. */
  readonly noteAttachment: LostClients["connect"];
  /** @throws AppError as `access` */
  listProcesses(sandboxId: string): Promise<ProcessInfo[]>;
  /** @throws AppError as `access`; not_found when no such process was started here */
  process(sandboxId: string, pid: number): Promise<GuestProcess>;
  /** Kills a started process with everything that it has started, in any state of the sandbox. */
  kill(sandboxId: string, pid: number): Promise<void>;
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

interface GuestsDeps extends NodeDeps<"clock">, Pick<TemporaryGuests, "openVolume"> {
  readonly starts: Pick<SandboxStarts, "startMain" | "replaceMain" | "lease">;
  readonly containerVolumes: Pick<ContainerVolumes, "prepare">;
  readonly driver: RuntimeDriver;
  readonly sandboxes: Sandboxes;
  readonly commands: GuestCommands;
  readonly packets: Pick<PacketSwitch, "describe">;
  readonly healthChecks: Pick<HealthChecks, "read">;
  readonly autoDelete: Pick<AutoDelete, "attach">;
}

export function createGuests(deps: GuestsDeps): SandboxGuests {
  const {
    driver,
    sandboxes,
    commands,
    packets,
    healthChecks,
    autoDelete,
    starts,
    containerVolumes,
  } = deps;
  const { access, defaults } = commands;
  const fileAccess = (idOrName: string) => access(idOrName, { awaitsMounts: true });
  const lostClients = new LostClients(deps.clock, sandboxes);
  const portRates = new PortRates(
    deps.clock,
    (id) => sandboxes.findRow(id)?.info.project_policy?.max_network_bytes_per_s ?? undefined,
  );
  return {
    access,
    limitRate(idOrName, connection) {
      const id = sandboxes.resolveId(idOrName);
      return sandboxes.findProject(id) === undefined ? connection : portRates.limit(id, connection);
    },
    fileAccess,
    lease: (id, options) => containerVolumes.prepare(id).then(() => starts.lease(id, options)),
    openVolume: deps.openVolume,
    async readAccess(idOrName) {
      const sandboxId = sandboxes.resolveId(idOrName);
      if (!sandboxes.isStopped(sandboxId)) return fileAccess(sandboxId);
      if (driver.stoppedFiles === undefined) throw unsupportedError(driver.name, "restart");
      const { info, spec } = sandboxes.findRow(sandboxId) ?? {};
      const mountPaths = [...(info?.mounts ?? []), ...(spec?.guest?.folders ?? [])].map(
        ({ path }) => path,
      );
      return driver.stoppedFiles(sandboxId, {
        mountPaths,
        limits: toCeilings(info?.project_policy),
      });
    },
    defaults,
    tokens: (idOrName, recipient) => sandboxes.tokens(idOrName, recipient),
    heldTokens: (sandboxId) => sandboxes.heldTokens(sandboxId),
    findSigner: (signed) => sandboxes.findSigner(signed),
    start: (idOrName, request, attachmentKey) =>
      request.main === true
        ? starts.replaceMain(sandboxes.resolveId(idOrName), request, attachmentKey)
        : commands.start(idOrName, request, attachmentKey),
    async startPendingMain(idOrName, attachmentKey) {
      const id = sandboxes.resolveId(idOrName);
      await containerVolumes.prepare(id);
      return starts.startMain(id, attachmentKey);
    },
    readConfig(idOrName) {
      const { info, spec } = sandboxes.read(idOrName);
      const { main_command, guest, client_data } = spec;
      return {
        env: [...getGuestSpec(spec).env],
        main: main_command && fromMainCommand(main_command),
        guest,
        client_data,
        health: healthChecks.read(info.sandbox_id),
        networks: packets.describe(info),
      };
    },
    noteUse(idOrName, client) {
      const endUse = sandboxes.beginUse(idOrName);
      if (client === undefined || client.closed) endUse();
      else client.once("close", endUse);
    },
    attach: (idOrName) => autoDelete.attach(sandboxes.resolveId(idOrName)),
    noteAttachment: (sandboxId, key) => lostClients.connect(sandboxId, key),
    async listProcesses(idOrName) {
      const guest = await access(idOrName);
      const { stdin = false, terminal } =
        sandboxes.running(sandboxes.resolveId(idOrName)).spec.main_command ?? {};
      const main = { stdin, terminal: terminal !== undefined };
      return (await guest.processes()).map((guestProcess) => ({
        pid: guestProcess.pid,
        command: [...guestProcess.command],
        ...(guestProcess === guest.mainProcess() && { main }),
      }));
    },
    async process(sandboxId, pid) {
      const all = await (await access(sandboxId)).processes();
      const found = all.find((guestProcess) => guestProcess.pid === pid);
      if (found !== undefined) return found;
      throw new AppError("not_found", `sandbox ${sandboxId} has no started process ${pid}`);
    },
    kill: (idOrName, pid) => sandboxes.killProcess(idOrName, pid),
    async log(idOrName, options) {
      const sandboxId = sandboxes.resolveId(idOrName);
      if (sandboxes.list([sandboxId]).length === 0) {
        const ended = sandboxes.findEnded(idOrName);
        // Only the end of a deleted sandbox's log is kept, so it has no pages.
        if (ended !== undefined && options.page === undefined)
          return sandboxes.endedLog(ended.sandbox_id);
        throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(sandboxId)} not found`);
      }
      assertCapability(driver, "commandLog");
      return driver.commandLog(sandboxId, options);
    },
  };
}
