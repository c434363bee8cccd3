/** Nothing changes a suspended guest, so that memory and devices are saved as of one moment. */
import { afterEach, expect, test, vi } from "vitest";
import { shareGuests, shell } from "./guests.ts";
import { fork } from "./saved-guests.ts";
import { startStreaming } from "./streaming-guest.ts";

const on = shareGuests();
afterEach(() => void vi.restoreAllMocks());

test("a fork starts although the agent's socket was full when its guest was suspended", async () => {
  await (await startStreaming(on, "busy")).stall();
  await fork(on, "busy", "copy");
  for (const id of ["copy", "busy"]) expect(await shell(on.driver, id, "echo up")).toBe("up\n");
});
