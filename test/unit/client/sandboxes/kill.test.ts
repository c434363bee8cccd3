import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type { Client } from "../../../../src/client/api/client.ts";
import { killProcess } from "../../../../src/client/sandboxes/processes/kill.ts";
import { ATTACHMENT, AppError, type ErrorCode } from "../../../../src/domain/index.ts";
import { realClock } from "../../../support/real-clock.ts";

/** Returns the methods of the requests, which get these responses or errors. */
async function killWith(...responses: (ErrorCode | object)[]): Promise<string> {
  const methods: string[] = [];
  const call = async (route: string) => {
    methods.push(route.split(" ")[0]!);
    const response = responses.shift();
    if (typeof response === "string") throw new AppError(response);
    return response;
  };
  const deps = { client: { call } as unknown as Client, clock: realClock };
  await killProcess(deps, { id: "sb", pid: 7 }, new AbortController().signal);
  return methods.join(" ");
}

test("a kill is repeated while the daemon is away, and needless in a deleted sandbox", async () => {
  expect(await killWith("daemon_unreachable", "sandbox_unavailable")).toBe("DELETE DELETE DELETE");
  expect(await killWith("sandbox_not_found")).toBe("DELETE");
});

test("the agent waits as long as a client reconnects", () => {
  const header = readFileSync(
    new URL("../../../../native/guest/agent/protocol.h", import.meta.url),
  );
  expect(String(header)).toContain(`RECONNECT_MS = ${ATTACHMENT.reconnectMs} `);
});
