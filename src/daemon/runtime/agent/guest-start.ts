/** Starts the command of a booted guest, which becomes a template's snapshot. */
import { isPrompt, type Clock, type GuestSpec, type Random } from "../../../domain/index.ts";
import { readEntries } from "./entries.ts";
import { makeFolder, startCommand, workOn } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { renewalFor } from "./identity.ts";

/** Started beside the command if the image has it. */
const ENVD = "/usr/local/bin/envd";
const MAY_RUN = 0o111;
/**
 * Idles in busybox, which need not be in the image, and collects the ends of orphans. It begins
 * again when somebody ends all processes.
 */
const IDLE = ["sh", "-c", "while :; do sleep 2147483647 & wait; done"];

/**
 * Reports whether the guest has no command that lasts. A prompt would end at once, since nobody
 * types there.
 */
export function idles({ command, args }: Pick<GuestSpec, "command" | "args">): boolean {
  const words = [...command, ...args];
  return words.length === 0 || isPrompt(words);
}

async function isProgram(link: AgentConnection, path: string): Promise<boolean> {
  const { error, bytes } = await workOn(link, "e", path);
  const [found] = error === 0 ? readEntries(bytes, "/") : [];
  return found?.type === "file" && (found.mode & MAY_RUN) !== 0;
}

/**
 * Resolves when the command runs.
 * @returns a promise of its end: "with code 7", "by signal 9"
 * @throws AppError when the command cannot be started
 */
export async function startGuest(
  link: AgentConnection,
  guest: GuestSpec,
  deps: { readonly clock: Clock; readonly random: Random },
): Promise<{ ended: Promise<string> }> {
  await link.ready;
  link.renew(renewalFor(undefined, deps));
  await link.renewed;
  const workingDir = guest.workingDir.startsWith("/") ? guest.workingDir : `/${guest.workingDir}`;
  await makeFolder(link, workingDir);
  const isIdle = idles(guest);
  const words = isIdle ? IDLE : [...guest.command, ...guest.args];
  const user = guest.user ?? "";
  const hostName = "HOSTNAME=sandbox";
  const command = { words, env: [hostName, ...guest.env], user, workingDir };
  const { stream } = await startCommand(link, command, { main: true, tool: isIdle });
  if (await isProgram(link, ENVD)) {
    const envd = { words: [ENVD], env: [], user: "", workingDir: "/" };
    (await startCommand(link, envd)).stream.forget();
  }
  const ended = stream.collect().then(({ end }) => {
    return end.signal === 0 ? `with code ${end.code}` : `by signal ${end.signal}`;
  });
  ended.catch(() => undefined);
  return { ended };
}
