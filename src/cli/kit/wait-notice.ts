/** Says what a command waits for. Only on a terminal, because scripts read standard error too. */
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { CLEAR_LINE } from "../../client/api/plain-text.ts";

const NOTICE_MS = 2_000;

/** Completes "waiting for", by method and path. The first match applies. */
const SUBJECTS: readonly (readonly [RegExp, string])[] = [
  [
    /^POST \/v1\/(sandboxes|sandbox-batches)$/,
    "the sandbox to start; its node may first boot a base snapshot, or fetch the image",
  ],
  [/^POST \/v1\/images\//, "the image's registry or file to be read"],
  [/^POST .*\/stop$/, "the sandbox's command to end"],
  [/^POST .*\/(start|resume|rollback)$/, "the saved state to be loaded"],
  [/^POST .*\/(pause|snapshots|fork|commit)$/, "the state to be saved"],
  [/^(POST|PUT) .*\/(move|recover|copies|nodes)$/, "the files to reach the other node"],
  [/^POST \/v1\/(import|restore)$|^PUT .*\/(uploads|files)\b/, "the files to be sent and stored"],
  [/\/(export|backup)$/, "the files to be read and hashed"],
  [/^(POST|DELETE) \/v1\/(cluster|nodes)\b/, "the other nodes to agree"],
  [/^DELETE /, "the deletion to end"],
  [/ \/v1\/sandboxes\/[^/]+\/./, "the sandbox's guest to respond"],
];

export async function withWaitNotice<T>(
  io: CliIo,
  describe: () => string | undefined,
  work: Promise<T>,
): Promise<T> {
  if (!io.isTty) return work;
  const timer = io.clock.after(NOTICE_MS, () => {
    const subject = describe();
    if (subject !== undefined) io.err([CLEAR_LINE, `waiting for ${subject}\n`]);
  });
  return work.finally(() => timer.cancel());
}

/** Says each subject once, and nothing while a stream is open, whose output has the terminal. */
export function withWaitNotices(io: CliIo, client: Client): Client {
  if (!io.isTty) return client;
  const said = new Set<string>();
  let streams = 0;
  const describe = (route: string) => () => {
    const subject =
      SUBJECTS.find(([pattern]) => pattern.test(route))?.[1] ??
      `the daemon at ${client.target.name}`;
    if (streams > 0 || said.has(subject)) return undefined;
    said.add(subject);
    return subject;
  };
  return {
    ...client,
    call: (route, ...request) =>
      withWaitNotice(io, describe(route), client.call(route, ...request)),
    async stream(route, ...request) {
      const response = await withWaitNotice(io, describe(route), client.stream(route, ...request));
      streams++;
      return response.once("close", () => streams--);
    },
  };
}
