/** The unmodified E2B SDK manages sandboxes by a node's address, and E2B's CLI by a domain. */
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { CLIENTS_DIR } from "../support/npm-clients.ts";
import { declareSdkTests } from "./e2b-sdk-cases.ts";
import { nodes, useE2bPair, withCliSandbox } from "./setup/e2b-pair.ts";
import { scaled } from "../support/time-scale.ts";

useE2bPair();

describe("by address", () => declareSdkTests("address"));

it("the README's lines work as they are", async () => {
  const readme = await readFile(join(import.meta.dirname, "../../README.md"), "utf8");
  const [, part = ""] = /\[E2B's JavaScript SDK\][^]*?```sh\n([^]*?)```/.exec(readme) ?? [];
  const lines = part
    .replace(/^.*npm install e2b\n/, "")
    .replaceAll("http://127.0.0.1:7331", nodes.address.url);
  const { stdout } = await promisify(execFile)("sh", ["-ec", lines], {
    cwd: CLIENTS_DIR,
    timeout: scaled(60_000),
  });
  expect(stdout).toMatch(/^hello from sb-[0-9a-f]{24}\n/);
});

describe("by domain", () => {
  it("the CLI creates, lists, shows, pauses, resumes and kills sandboxes", () =>
    withCliSandbox("domain"));
});
