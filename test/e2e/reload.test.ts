/** Tests what a reload changes in a running daemon. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { TestDaemon } from "../support/daemon.ts";

test("a reload replaces the token of api_token_file, unless the new file is invalid", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-reload-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const file = join(dir, "token");
  const tokens = ["first-token-0123456789", "second-token-0123456789"] as const;
  await writeFile(file, tokens[0]);
  const flags = ["--api-token-file", file, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const daemon = await TestDaemon.make("rootfs", flags);
  onTestFinished(() => daemon.remove());
  await daemon.start();
  await daemon.says('"ready"');
  const statuses = () =>
    Promise.all(
      tokens.map(async (token) => {
        const headers = { authorization: `Bearer ${token}` };
        return (await daemon.fetch(daemon.url, "/v1/tokens", { headers })).status;
      }),
    );

  await writeFile(file, "short");
  daemon.signal("SIGHUP");
  await daemon.says("the reload failed");
  expect(await statuses()).toEqual([200, 401]);

  const headers = { authorization: `Bearer ${tokens[0]}` };
  const stream = await daemon.fetch(daemon.url, "/v1/events", { headers });
  const streamEnd = stream.text().catch(() => "cut off");
  await writeFile(file, tokens[1]);
  daemon.signal("SIGHUP");
  await daemon.says('"applied":"log_level,api_token_file"');
  expect(await statuses()).toEqual([401, 200]);
  expect(await streamEnd).toBe("cut off");
});
