/** Commands whose programs try to outlive them, and ways to see which of these programs are left. */
import { expect } from "vitest";
import type { ProcessEvent } from "../../src/domain/index.ts";
import { waitFor, type Row, type TestDaemon } from "./daemon.ts";

/** Each part starts a `sleep $0` that a signal to the command's process group misses. */
export const ESCAPES = {
  session: "busybox setsid sleep $0 &",
  daemon: "(busybox env -i /bin/busybox setsid /bin/sleep $0 >/dev/null 2>&1 &);",
  ownSlack: `busybox setsid sh -c 'echo 1000 >/proc/$$/timerslack_ns; exec sleep $0' $0 &`,
};

let lastSeconds = 7_000;

export async function countSleeps(daemon: TestDaemon, id: string, seconds: number) {
  const rows = await daemon.items(`/v1/sandboxes/${id}/top`);
  const pattern = new RegExp(`^\\S*sleep ${seconds}$`);
  return rows.filter(({ command }) => pattern.test(String(command))).length;
}

async function* readEvents(body: AsyncIterable<Uint8Array>): AsyncGenerator<ProcessEvent, void> {
  let rest = "";
  for await (const bytes of body) {
    const lines = (rest + Buffer.from(bytes).toString()).split("\n");
    rest = lines.pop()!;
    for (const line of lines) yield JSON.parse(line) as ProcessEvent;
  }
}

/** Starts a script whose `$0` is a number of seconds that no other script has. */
export async function startTree(daemon: TestDaemon, id: string, script: string, more: Row = {}) {
  const seconds = ++lastSeconds;
  const leaving = new AbortController();
  const { status, body } = await daemon.fetch(daemon.url, `/v1/sandboxes/${id}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ command: ["sh", "-c", script, String(seconds)], ...more }),
    signal: leaving.signal,
  });
  expect(status).toBe(200);
  const events = readEvents(body!);
  const pid = (await events.next()).value!.started!.pid;
  const readExit = async () => {
    for await (const { exited } of events) if (exited) return exited;
    return undefined;
  };
  const count = () => countSleeps(daemon, id, seconds);
  return {
    pid,
    exited: readExit().catch(() => undefined),
    leave: () => leaving.abort(),
    count,
    awaitCount: (wanted: number) =>
      waitFor(`${wanted} programs of ${script}`, async () => (await count()) === wanted),
    async kill() {
      const response = await daemon.request("DELETE", `/v1/sandboxes/${id}/processes/${pid}`);
      expect(response).toMatchObject({ status: 204 });
    },
  };
}
