/** A backup and a bundle that 799d1cc9 wrote. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { TestDaemon } from "../support/daemon.ts";
import { projectOnto, releasedLists, unpackReleased } from "../support/released.ts";
import { PROJECT_TOKENS } from "./three-tokens.ts";

const BUNDLE_SIGNER = "12D3KooWBytJ4uPr2DF51bXzTb7ubR2DsL12DFpb7zwKkF98dkHR";
const then = releasedLists("799d1cc9", "three");

let dir = "";
let daemon: TestDaemon;

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-released-"));
  await unpackReleased("799d1cc9", "files", dir);
  daemon = await TestDaemon.make("rootfs");
  await daemon.start();
});

afterEach(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

it("imports the bundle of a project's template", async () => {
  const command = ["import", join(dir, "private.bundle"), "--wait", "--trust", BUNDLE_SIGNER];
  expect(await daemon.cli(command)).toMatchObject({ code: 0 });
  const { template_id, artifact_digest, labels } = then["templates"]!.find(
    ({ display_name }) => display_name === "private",
  )!;
  expect(await daemon.get("/v1/templates/private")).toMatchObject({
    template_id,
    status: "READY",
    artifact_digest,
    labels,
  });
});

it("restores the backup that 799d1cc9 itself refused, and backs its records up again", async () => {
  expect(await daemon.cli(["restore", join(dir, "refused.backup"), "--detach"])).toMatchObject({
    code: 0,
  });
  const headers = { authorization: `Bearer ${PROJECT_TOKENS.ops}` };
  const tags = then["tags"]!.map(({ name, template_id }) => ({ name, template_id }));
  for (const [kind, rows] of Object.entries({
    projects: then["projects"],
    tokens: then["tokens"],
    tags,
  })) {
    const response = await daemon.fetch(daemon.url, `/v1/${kind}`, { headers });
    const { items } = (await response.json()) as { items: unknown };
    expect(projectOnto(rows, items), kind).toEqual(rows);
  }
  const { stdout } = await daemon.cli([
    "backup",
    join(dir, "again.backup"),
    "--records-only",
    "--json",
  ]);
  expect(JSON.parse(stdout)).toMatchObject({ templates: 4, snapshots: 1, tokens: 5, warnings: [] });
});
