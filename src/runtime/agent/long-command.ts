/**
 * Starts a command that does not fit into a frame, through native/guest/run-command. That needs
 * no request of its own, so it works with any agent.
 */
import { constants } from "node:os";
import type { GuestUser } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { STEP } from "./errors.ts";
import { workOn, writeBytes } from "./file-work.ts";
import { encode } from "./frames.ts";
import { readGuestProgram } from "./guest-programs.ts";
import { GuestError, type GuestStream } from "./guest-stream.ts";

/** Every guest has this folder in its memory, and only root may create files there. */
const PATH_PREFIX = "/dev/.command-";
const BUSY_RETRY = { attempts: 600, ms: 50 } as const;

interface LongCommand {
  readonly argv: readonly string[];
  readonly env: readonly string[];
  readonly user: GuestUser;
}

/** Each starts a program with the command's user and folder, and resolves when it runs. */
interface Starters {
  readonly asHelper: (argv: readonly string[]) => Promise<GuestStream>;
  /** Also with the command's flags, terminal and note. */
  readonly asCommand: (argv: readonly string[]) => Promise<GuestStream>;
}

/** A file can't run while it is open for writing, as it is in processes that the agent forks. */
async function retryWhileBusy<T>({ clock }: AgentConnection, start: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await start();
    } catch (error) {
      const isBusy = error instanceof GuestError && error.errno === constants.errno.ETXTBSY;
      if (!isBusy || attempt === BUSY_RETRY.attempts) throw error;
    }
    await clock.sleep(BUSY_RETRY.ms);
  }
}

/** @throws GuestError as a direct start would */
export async function startLongCommand(
  connection: AgentConnection,
  { argv, env, user: { uid, gid } }: LongCommand,
  { asHelper, asCommand }: Starters,
): Promise<GuestStream> {
  const texts = Buffer.concat([...argv, ...env].map((text) => encode(text)));
  const bytes = encode(
    await readGuestProgram(connection, "run-command"),
    texts,
    texts.length,
    argv.length,
    env.length,
  );
  const path = PATH_PREFIX + connection.random.uuid();
  const remove = () => workOn(connection, "r", path).catch(() => undefined);
  try {
    const error = await writeBytes(connection, path, bytes, {
      mode: 0o500,
      uid,
      gid,
      onlyNew: true,
    });
    if (error !== 0) throw new GuestError(error);
    // For the agent the start succeeds with the helper, and a main command that fails later would
    // end the sandbox.
    const check = await retryWhileBusy(connection, () => asHelper([path, "check"]));
    const { code } = (await check.collect()).end;
    if (code !== 0) throw new GuestError(code, STEP.program);
    return await asCommand([path]);
  } finally {
    // Not awaited: the caller must learn of the start before the process can end.
    void remove();
  }
}
