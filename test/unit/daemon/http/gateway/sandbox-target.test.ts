import { expect, test } from "vitest";
import { parseTarget } from "../../../../../src/daemon/http/gateway/target.ts";

const own = new Set(["1-host.example.com"]);

test.each([
  [{ host: "8080-sb-1f.sandbox.localhost:7330" }, { sandboxId: "sb-1f", port: 8080 }],
  [{ host: "3000-Web.Example.com" }, { sandboxId: "web", port: 3000 }],
  [{ ":authority": "443-a.example.com" }, { sandboxId: "a", port: 443 }],
  [
    { "x-sandbox-id": "Of.Mine", "x-sandbox-port": "80" },
    { sandboxId: "Of.Mine", port: 80 },
  ],
  [
    { "e2b-sandbox-id": "sb-1f", "e2b-sandbox-port": "3000", host: "127.0.0.1:7330" },
    { sandboxId: "sb-1f", port: 3000 },
  ],
  [{ "e2b-sandbox-id": "sb-1f" }, { sandboxId: "sb-1f", port: 49_983 }],
  [
    { "e2b-sandbox-id": "other", "e2b-sandbox-port": "1", host: "3000-named.example.com" },
    { sandboxId: "named", port: 3000 },
  ],
  [
    { "x-sandbox-id": "a", host: "80-named.localhost" },
    { sandboxId: "named", port: 80 },
  ],
])("%j leads to a sandbox", (headers, target) => {
  expect(parseTarget({ headers }, own)).toEqual(target);
});

test.each([
  [{}],
  [{ host: "127.0.0.1:7330" }],
  [{ host: "localhost" }],
  [{ host: "1-host.example.com:7330" }],
  [{ host: "8080-single" }],
  [{ host: "0-a.example.com" }],
  [{ host: "65536-a.example.com" }],
  [{ "x-sandbox-id": "a" }],
  [{ "x-sandbox-id": "a", "x-sandbox-port": "http" }],
])("%j is for the daemon", (headers) => {
  expect(parseTarget({ headers }, own)).toBeUndefined();
});
