/** Starts an image's command: in a guest that boots, or in the guest of a base snapshot. */
import {
  type Clock,
  type GuestOptions,
  type GuestSpec,
  type Random,
  isAppError,
  isPrompt,
} from "../../domain/index.ts";
import { readEntries } from "./entries.ts";
import { tryOpen, workOn } from "./file-work.ts";
import { makeFolder, startCommand, type Started } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { applyGuestOptions } from "./guest-options.ts";
import type { StreamEnd } from "./guest-stream.ts";
import { trustAtStart } from "./guest-trust.ts";
import { createIdentity } from "./identity.ts";

/** Started beside the command if the image has it. */
const ENVD = "/usr/local/bin/envd";
const MAY_RUN = 0o111;
/**
 * Idles in busybox, which need not be in the image, and collects the ends of orphans. It begins
 * again when somebody ends all processes. Only some builds of busybox let their shell find `sleep`,
 * so the shell reads from a pipe that it also holds open for writing.
 */
export const IDLE = ["sh", "-c", "while :; do : | read -r idle <>/proc/self/fd/0 & wait; done"];

/**
 * Reports whether the guest has no command that lasts. A prompt would end at once, since nobody
 * types there.
 */
export function idles({ command, args }: Pick<GuestSpec, "command" | "args">): boolean {
  const argv = [...command, ...args];
  return argv.length === 0 || isPrompt(argv);
}

async function isProgram(connection: AgentConnection, path: string): Promise<boolean> {
  if ((await tryOpen(connection, path)) !== 0) return false;
  const { error, bytes } = await workOn(connection, "e", path);
  const [found] = error === 0 ? readEntries(bytes, "/") : [];
  return found?.type === "file" && (found.mode & MAY_RUN) !== 0;
}

/**
 * Starts the sandbox's command, and the image's envd beside it.
 * @param onMain called as soon as the command runs
 * @throws AppError when the command cannot be started
 */
export async function startMain(
  connection: AgentConnection,
  guest: GuestSpec,
  onMain: (main: Started) => void = () => undefined,
): Promise<Started> {
  const workingDir = guest.workingDir.startsWith("/") ? guest.workingDir : `/${guest.workingDir}`;
  const [hasEnvd] = await Promise.all([
    isProgram(connection, ENVD),
    workingDir === "/" || makeFolder(connection, workingDir),
  ]);
  const isIdle = idles(guest);
  const argv = isIdle ? IDLE : [...guest.command, ...guest.args];
  const user = guest.user ?? "";
  const { options = {} } = guest;
  if (guest.trust !== undefined) await trustAtStart(guest.trust, async () => connection);
  await applyGuestOptions(connection, options, guest.containerFolder);
  const hostName = `HOSTNAME=${options.hostname ?? "sandbox"}`;
  const command = { argv, env: [hostName, ...guest.env], user, groups: options.groups, workingDir };
  const main = await startCommand(connection, command, { main: true, tool: isIdle });
  onMain(main);
  if (!hasEnvd) return main;
  const envd = { argv: [ENVD], env: [], user: "", workingDir: "/" };
  try {
    (await startCommand(connection, envd, { service: true })).stream.forget();
  } catch (error) {
    // No process can start once the command has ended, and the caller reports that end.
    if (!isAppError(error, "sandbox_unavailable")) throw error;
  }
  return main;
}

/** Resolves when a guest that has just booted has its agent, its time and its names. */
export async function awaitAgent(
  connection: AgentConnection,
  subnet: string | undefined,
  deps: { readonly clock: Clock; readonly random: Random },
  options?: GuestOptions,
): Promise<void> {
  await connection.ready;
  connection.renew(createIdentity(undefined, subnet, deps, options));
  await connection.renewed;
}

/**
 * Resolves when the command of a guest that boots runs. Call it after `awaitAgent`.
 * @returns a promise of its end: "with code 7", "by signal 9"
 * @throws AppError when the command cannot be started
 */
export async function startGuest(
  connection: AgentConnection,
  guest: GuestSpec,
): Promise<{ ended: Promise<string> }> {
  const { stream } = await startMain(connection, guest);
  const ended = stream.collect().then(({ end }) => describeEnd(end));
  ended.catch(() => undefined);
  return { ended };
}

export const describeEnd = ({ code, signal }: StreamEnd): string =>
  signal === 0 ? `with code ${code}` : `by signal ${signal}`;
