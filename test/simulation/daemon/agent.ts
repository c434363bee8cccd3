/** A connection to the agent of a simulated guest. The guest has no files, and sends no packets. */
import {
  AppError,
  type GuestAccess,
  type GuestNetworks,
  type GuestProcess,
  type PacketForwarder,
  type ProcessEnd,
} from "../../../src/domain/index.ts";
import { endGuest, launchCommand, readProgram } from "./guest.ts";
import type { Machine, Vm } from "./machine.ts";
import type { SimWorker } from "./worker.ts";

const SIGKILL = 9;
const ignore = () => undefined;

export const simForwarder: PacketForwarder = {
  serve: ignore,
  setPort: ignore,
  setRoutes: ignore,
  setHeld: ignore,
  dropWaiting: ignore,
  receive: ignore,
  settled: async () => undefined,
  findAddress: async (token) => ({ path: "/switch", token, version: new SharedArrayBuffer(4) }),
};

const toProcess = (
  command: readonly string[],
  ended: Promise<ProcessEnd | undefined>,
): GuestProcess => ({
  pid: 2,
  command,
  ended,
  attach() {
    throw new AppError("driver_unsupported", "attachments are not simulated");
  },
  output: () => ({
    async next() {
      const value = await ended;
      if (value === undefined) throw new AppError("sandbox_unavailable");
      return { done: true, value };
    },
    leave: ignore,
  }),
  write: async () => false,
  endInput: ignore,
  signal: ignore,
  kill: async () => undefined,
  resize: ignore,
});

export function simAgent(machine: Machine, worker: SimWorker, vm: Vm): GuestAccess {
  const memory = vm.memory!;
  const connection = worker.connect(vm);
  const lost = new Promise((resolve) => connection.addEventListener("abort", resolve));
  const call = <T>(name: string, effect: () => T) =>
    worker.call(
      `guest.${name} ${vm.sandbox.sandboxId}`,
      () => {
        connection.throwIfAborted();
        return effect();
      },
      { lostCode: "sandbox_unavailable" },
    );
  const openLink = () => {
    let close: () => void = ignore;
    const closed = Promise.race([lost, new Promise<void>((resolve) => (close = resolve))]);
    return { closed, close };
  };
  const refuse = (): never => {
    machine.events.fail("the daemon uses a part of the agent that is not simulated");
    throw new AppError("driver_unsupported");
  };
  const configure = ({ addresses }: GuestNetworks) =>
    call("networks", () => void (memory.addresses = addresses.map(({ address }) => address)));
  const toMain = (command: readonly string[]) =>
    toProcess(
      command,
      lost.then(() => memory.exit && { code: memory.exit.exitCode ?? 0, signal: 0 }),
    );
  // The agent forgets a command that has ended, so only an older connection still knows it.
  let main = memory.exit === undefined && memory.command ? toMain(memory.command) : undefined;
  const mounts = new Map<string, Promise<void>>();

  return {
    start: ({ argv, isMain = false }) =>
      call(isMain ? "launch" : "start", () => {
        if (memory.exit) throw new AppError("sandbox_unavailable", "the guest is powering off");
        if (isMain) {
          launchCommand(machine, vm, argv);
          return (main = toMain(argv));
        }
        memory.probedAt = machine.host.world.now;
        return toProcess(argv, Promise.resolve({ code: 0, signal: 0 }));
      }),
    mainProcess: () => main,
    reattach: refuse,
    processes: () => call("processes", () => (main && !memory.exit ? [main] : [])),
    signalMain(number) {
      void call("signalMain", () => {
        if (memory.command && readProgram(memory.command).ignoresSignals) return;
        // The process that keeps an idle guest alive ignores the signal.
        if (memory.command ?? memory.runsTemplateCommand) endGuest(machine, vm, 128 + number);
      }).catch(ignore);
    },
    killMain: () => call("killMain", () => endGuest(machine, vm, 128 + SIGKILL)).then(() => true),
    links: {
      openNetworks: (networks) => configure(networks).then(() => ({ ...openLink(), configure })),
      attachFolder({ path }) {
        const mounted = call("mount", () => {
          if (!memory.servedPaths.includes(path)) memory.servedPaths.push(path);
        });
        mounted.catch(ignore);
        mounts.set(path, mounted);
        return { ...openLink(), send: ignore, backlog: () => 0, drained: async () => undefined };
      },
      async awaitFolders(folders) {
        for (const { path } of folders) await (mounts.get(path) ?? refuse());
      },
      async completeMounts(folders) {
        if (!folders.every(({ path }) => memory.servedPaths.includes(path))) refuse();
      },
    },
    exportVolume: (path) =>
      call("exportVolume", () => {
        if (!vm.sandbox.volumes?.some(({ mountPath }) => mountPath === path))
          throw new AppError("file_not_found", `the guest has no disk at ${path}`);
        const { closed, close } = openLink();
        let write = (): void => undefined;
        const written = new Promise<true>((resolve) => (write = () => resolve(true)));
        // Guests have no files, so the only request is the end of a session, which has the id 0.
        const output = async function* () {
          if ((await Promise.race([written, closed])) === true)
            yield Uint8Array.of(16, ...new Uint8Array(15));
          await closed;
        };
        const accept = async () => {
          write();
          return true;
        };
        return { output, write: accept, endInput: close, close };
      }),
    read: (path) =>
      call("read", async function* () {
        if (path !== "/proc/1/mounts") refuse();
        for (const served of memory.servedPaths) yield Buffer.from(`client ${served} fuse rw\n`);
      }),
    stat: () => Promise.reject(new AppError("file_not_found")),
    folders: new Proxy({} as GuestAccess["folders"], { get: () => refuse }),
    installTrust: refuse,
    killProcess: refuse,
    measure: refuse,
    accounts: refuse,
    connect: refuse,
    accept: refuse,
    listAllProcesses: refuse,
    pack: refuse,
    packAll: refuse,
    unpack: refuse,
    open: refuse,
    write: refuse,
  };
}
