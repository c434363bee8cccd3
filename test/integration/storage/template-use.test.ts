/** Which of a template's files its deletion frees, by their hard links. */
import { link, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { measureTemplate } from "../../../src/daemon/control/disk-use/template-use.ts";
import { FileContentStore } from "../../../src/storage/content-store.ts";
import { silentLog } from "../../support/ui-site.ts";

const UNIT = 65_536;

test("the store and waiting VMs keep no file, but other templates and snapshots do", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-template-use-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const create = async (units: number, ...names: string[]) => {
    const [first = "", ...others] = names.map((name) => join(dir, name));
    for (const path of [first, ...others]) await mkdir(dirname(path), { recursive: true });
    await writeFile(first, Buffer.alloc(units * UNIT, 1));
    for (const path of others) await link(first, path);
  };
  await create(1, "templates/tpl-1.g1/state");
  await create(2, "templates/tpl-1.g2/pack", `content/${"a".repeat(64)}`, "pool/vm/pack");
  await create(4, "templates/tpl-1.g2/disk/layer", "templates/snap-1/disk/layer");
  await create(8, "templates/tpl-1.g2/memory", "bases/small/memory", "templates/tpl-12.g1/memory");
  const deps = {
    records: { get: () => undefined },
    content: await new FileContentStore(dir, silentLog).load(),
    templatesDir: join(dir, "templates"),
    basesDir: join(dir, "bases"),
    poolDir: join(dir, "pool"),
  } as unknown as Parameters<typeof measureTemplate>[0];
  const sizes = (saved: number, base: number) => ({
    saved_guest_bytes: saved * UNIT,
    base_snapshot_bytes: base * UNIT,
    image_bytes: 0,
  });
  expect(await measureTemplate(deps, "tpl-1", false)).toEqual({ used: sizes(7, 8) });
  expect((await measureTemplate(deps, "tpl-1", true)).freed).toEqual(sizes(3, 0));
  await rm(join(dir, "templates/tpl-12.g1"), { recursive: true });
  expect((await measureTemplate(deps, "tpl-1", true)).freed).toEqual(sizes(3, 8));
});
