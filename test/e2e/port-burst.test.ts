/** Far more connections at once than the backlog of a real guest's server. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { expectBurstAnswered } from "./setup/host-port.ts";

let daemon: TestDaemon;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon(["--guest-network", "open"]));
  const request = { template_id: "web", sandbox_id: "site", network: {} };
  expect((await daemon.request("POST", "/v1/sandboxes", request)).status).toBe(201);
});
afterAll(() => daemon.remove());

it("500 connections at once are all answered", () => expectBurstAnswered(daemon, "site", 500));
