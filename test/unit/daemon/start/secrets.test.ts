import { expect, test } from "vitest";
import { loadConfig } from "../../../../src/daemon/host/config.ts";
import { readTokens } from "../../../../src/daemon/start/secrets.ts";

const config = (flags: Record<string, string>) =>
  loadConfig({ flags, environment: {}, hostname: "host" }).config;

test.each(["0.0.0.0:1", "127.example.com:1", "192.0.2.1:1"])(
  "%s without a token is refused: only loopback may be open",
  async (listen) => {
    await expect(readTokens(config({ listen }))).rejects.toMatchObject({ code: "config_invalid" });
  },
);
test.each(["127.0.0.1:1", "localhost:1", "[::1]:1"])("%s needs no token", async (listen) => {
  expect(await readTokens(config({ listen }))).toEqual([]);
});
