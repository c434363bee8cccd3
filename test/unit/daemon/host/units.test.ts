import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { installUnits, removeUnits } from "../../../../src/daemon/host/units.ts";

const shipped = join(import.meta.dirname, "../../../../systemd");
let dir: string;
beforeEach(() => (dir = mkdtempSync(join(tmpdir(), "tc-units-"))));
afterEach(() => rmSync(dir, { recursive: true }));

const install = () =>
  installUnits({ prefix: join(dir, "usr/local"), configDir: join(dir, "etc/templatecenter") });
const filesBelow = (folder: string) =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(folder.length + 1))
    .sort();

describe("install-units", () => {
  test("installs every shipped file where systemd looks for it", async () => {
    const { written, kept, next } = await install();
    const paths = {
      "etc/templatecenter/config.toml": "config.toml",
      "usr/local/lib/systemd/system/templatecenter.service": "templatecenter.service",
      "usr/local/lib/sysusers.d/templatecenter.conf": "templatecenter.sysusers.conf",
      "usr/local/lib/tmpfiles.d/templatecenter.conf": "templatecenter.tmpfiles.conf",
    };
    expect(filesBelow(dir)).toEqual(Object.keys(paths).sort());
    for (const [location, name] of Object.entries(paths)) {
      const text = readFileSync(join(dir, location), "utf8");
      expect(text, location).toBe(readFileSync(join(shipped, name), "utf8"));
    }
    expect([...written].sort()).toEqual(filesBelow(dir).map((path) => join(dir, path)));
    expect(kept).toEqual([]);
    expect(next.at(-1)).toBe("systemctl enable --now templatecenter");
  });

  test("updates the units on a second run, and keeps the administrator's configuration", async () => {
    await install();
    const config = join(dir, "etc/templatecenter/config.toml");
    const unit = join(dir, "usr/local/lib/systemd/system/templatecenter.service");
    writeFileSync(config, 'driver = "rootfs"\n');
    writeFileSync(unit, "of an older version\n");
    const { written, kept } = await install();
    expect(kept).toEqual([config]);
    expect(written).not.toContain(config);
    expect(readFileSync(config, "utf8")).toBe('driver = "rootfs"\n');
    expect(readFileSync(unit, "utf8")).toContain("[Service]");
  });

  test("removes what it has installed, and keeps the configuration", async () => {
    await install();
    const folders = { prefix: join(dir, "usr/local"), configDir: join(dir, "etc/templatecenter") };
    const { removed, kept, next } = await removeUnits(folders);
    expect(removed).toHaveLength(3);
    expect(filesBelow(dir)).toEqual(["etc/templatecenter/config.toml"]);
    expect(kept).toEqual([join(dir, "etc/templatecenter/config.toml")]);
    expect(next.at(-1)).toBe("systemctl daemon-reload");
    expect((await removeUnits(folders)).removed).toEqual([]);
  });

  test("names a path that cannot be written", async () => {
    writeFileSync(join(dir, "usr"), "in the way");
    await expect(install()).rejects.toMatchObject({
      code: "config_invalid",
      message: expect.stringContaining("templatecenter.service cannot be written") as string,
    });
  });
});
