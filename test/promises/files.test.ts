/** Backups and a bundle that f9e846cc wrote. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { TestDaemon } from "../support/daemon.ts";
import { projectOnto, releasedLists, unpackReleased } from "../support/released.ts";
import { THREE_TOKENS } from "./three-tokens.ts";

const BUNDLE_SIGNER = "12D3KooWQ17nWFsUniPGGqEfWnK2QH55HS2VG255PzBBm44HxRzm";

let dir = "";
let daemon: TestDaemon;

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-released-"));
  await unpackReleased("f9e846cc", "files", dir);
  daemon = await TestDaemon.make("rootfs");
  await daemon.start();
});

afterEach(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

it("restores a cluster's backup without the image: templates, tags and tokens", async () => {
  expect(await daemon.cli(["restore", join(dir, "three.backup")])).toMatchObject({ code: 0 });
  const { templates = [], tags = [] } = releasedLists("f9e846cc", "three");
  const ready = templates
    .filter(({ status }) => status === "READY")
    .map(({ template_id, status, display_name, labels, artifact_digest, ...rest }) => ({
      template_id,
      status,
      display_name,
      labels,
      artifact_digest,
      protected: rest["protected"],
    }));
  expect(ready).toHaveLength(3);
  const { admin, read, revoked } = THREE_TOKENS;
  const list = (kind: string, token: string) =>
    daemon.fetch(daemon.url, `/v1/${kind}`, { headers: { authorization: `Bearer ${token}` } });
  for (const [kind, then] of Object.entries({ templates: ready, tags })) {
    const { items } = (await (await list(kind, read)).json()) as { items: unknown };
    expect(projectOnto(then, items)).toEqual(then);
  }
  expect((await list("tokens", admin)).status).toBe(200);
  expect((await list("tags", revoked)).status).toBe(401);
});

it("verifies a backup that has records only, among them a webhook", async () => {
  const checked = await daemon.cli(["restore", join(dir, "alone.backup"), "--check"]);
  expect(checked).toMatchObject({ code: 0 });
  expect(checked.stdout).toContain("templates: 2\nsnapshots: 1\ntags: 3\ntokens: 3\nfiles: none\n");
});

it("imports a bundle with the same root filesystem, but only from a trusted signer", async () => {
  const command = ["import", join(dir, "app.bundle"), "--wait"];
  const untrusted = await daemon.cli(command);
  expect(untrusted.code).not.toBe(0);
  expect(untrusted.stderr).toContain(BUNDLE_SIGNER);
  expect(await daemon.cli([...command, "--trust", BUNDLE_SIGNER])).toMatchObject({ code: 0 });
  const { template_id, artifact_digest } = releasedLists("f9e846cc", "alone")["templates"]!.find(
    ({ display_name }) => display_name === "app",
  )!;
  const { stdout } = await daemon.cli(["tpl", "info", String(template_id), "--json"]);
  expect(JSON.parse(stdout)).toMatchObject({ status: "READY", artifact_digest });
});
