/** Chooses one server of this machine to serve a sandbox's folders. Two would displace each other. */
import { once } from "node:events";
import { type Server, connect, createServer } from "node:net";
import { AppError, type SandboxInfo } from "../../domain/index.ts";

const RESPONSE_MS = 10_000;
const MAX_RESPONSE_CHARACTERS = 256;

type Sandbox = Pick<SandboxInfo, "sandbox_id" | "created_at">;

/** The name of an abstract socket, which ends with its process. */
const toName = ({ sandbox_id }: Sandbox): string => `templatecenter-mcp-${sandbox_id}`;

const toResponse = ({ created_at }: Sandbox, isConnected: boolean): string =>
  `${isConnected ? "serving" : "connecting"} ${created_at}\n`;

/** @returns undefined if another process has the name */
export async function claimFolders(
  sandbox: Sandbox,
  isConnected: () => boolean,
): Promise<Server | undefined> {
  const lock = createServer((socket) =>
    socket
      .on("error", () => undefined)
      .end(toResponse(sandbox, isConnected()), () => socket.destroy()),
  );
  try {
    await once(lock.listen(`\0${toName(sandbox)}`), "listening");
    return lock;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return undefined;
    throw error;
  }
}

export const heldError = (sandbox: Sandbox): AppError =>
  new AppError(
    "sandbox_unavailable",
    `the folders of sandbox ${sandbox.sandbox_id} cannot be served: another process on the ` +
      `user's machine has the socket @${toName(sandbox)}, and does not serve them; ` +
      "for the user: `ss -xap` shows that process, which may be a suspended server",
  );

/**
 * Asks the process that has the name, because any process can take it.
 * @returns `silent` also if it has just ended
 * @throws AppError sandbox_unavailable if that process hangs, or is no server of this sandbox
 */
export async function askHolder(sandbox: Sandbox): Promise<"serving" | "connecting" | "silent"> {
  const socket = connect(`\0${toName(sandbox)}`).setEncoding("utf8");
  const held = heldError(sandbox);
  socket.setTimeout(RESPONSE_MS, () => socket.destroy(held));
  let text = "";
  try {
    for await (const part of socket as AsyncIterable<string>)
      if ((text += part).length > MAX_RESPONSE_CHARACTERS) break;
  } catch (error) {
    if (error === held) throw held;
  }
  if (text === "") return "silent";
  if (text === toResponse(sandbox, true)) return "serving";
  if (text === toResponse(sandbox, false)) return "connecting";
  throw held;
}
